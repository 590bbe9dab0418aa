"""The sockets of both clients. tests/clients has the conformance scenario."""

import asyncio
import itertools
import queue
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from dynamo_client import AsyncClient, Client, DynamoError
from dynamo_client._asyncio import _Socket
from dynamo_client._endpoint import Attempt
from dynamo_client._network import resolved

TIMEOUT = 60
VALUE = bytes(range(256)) * 8192  # more than a socket buffers
RESPONSE = b"HTTP/1.1 200 OK\r\nx-dynamo-node: n1\r\ncontent-length: %d\r\n\r\n" % len(VALUE) + VALUE


def read_head(connection):
    head = b""
    while not head.endswith(b"\r\n\r\n") and (byte := connection.recv(1)):
        head += byte


def tls_contexts():
    with tempfile.TemporaryDirectory() as directory:
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
            " -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
        )
        subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(f"{directory}/cert", f"{directory}/key")
        trust = ssl.create_default_context(cafile=f"{directory}/cert")
    return server, trust


class SocketCases:
    def setUp(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.listener.settimeout(TIMEOUT)
        self.addCleanup(self.listener.close)
        self.threads = ThreadPoolExecutor(1)
        self.addCleanup(self.threads.shutdown)

    def serve(self, *requests, tls=None):
        """Accepts a connection for each number, answers that many requests, and closes it."""
        closed = queue.Queue()

        def run():
            for count in requests:
                connection = self.listener.accept()[0]
                connection.settimeout(TIMEOUT)
                with tls.wrap_socket(connection, server_side=True) if tls else connection as connection:
                    for _ in range(count):
                        read_head(connection)
                        connection.sendall(RESPONSE)
                closed.put(True)

        self.threads.submit(run)
        return closed

    def connect(self, scheme="http", tls=None, **options):
        url = f"{scheme}://127.0.0.1:{self.listener.getsockname()[1]}"
        return self.client_class(url, timeout=TIMEOUT, retry_timeout=0, tls=tls, **options)

    async def check_reuse(self, client, closed):
        for _ in range(2):
            self.assertEqual((await resolved(client.get("ks", "k"))).data, VALUE)
        closed.get(timeout=TIMEOUT)  # blocks the loop, so that it cannot notice the end
        await resolved(client.put("ks", "k", ""))
        await resolved(client.close())

    async def test_connection_is_reused_until_the_node_closes_it(self):
        await self.check_reuse(self.connect(), self.serve(2, 1))

    @unittest.skipUnless(shutil.which("openssl"), "needs openssl")
    async def test_tls(self):
        server, trust = tls_contexts()
        await self.check_reuse(self.connect("https", trust), self.serve(2, 1, tls=server))
        self.serve(1, tls=server)
        with self.assertRaisesRegex(DynamoError, "CERTIFICATE_VERIFY_FAILED") as raised:
            await resolved(self.connect("https").put("ks", "k", ""))
        self.assertFalse(raised.exception.maybe_stored)

    @unittest.skipUnless(shutil.which("openssl"), "needs openssl")
    async def test_abandoned_write_is_not_delivered_later(self):
        server, trust = tls_contexts()
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)  # the rest waits at the client

        def accept(scheme):
            connection = self.listener.accept()[0]
            tcp = connection.dup()
            with server.wrap_socket(connection, server_side=True) if scheme == "https" else connection:
                return tcp

        for scheme in ("http", "https"):
            accepted = self.threads.submit(accept, scheme)

            async def time_out(_, accepted=accepted):
                accepted.result(TIMEOUT)
                raise TimeoutError

            with mock.patch.object(Attempt, "_receive", time_out), self.assertRaises(DynamoError):
                await resolved(self.connect(scheme, trust).put("ks", "k", bytes(8000)))
            await asyncio.sleep(0)  # the loop closes the socket
            with (
                accepted.result() as tcp,
                tcp.makefile("rb") as request,
                self.assertRaises(ConnectionResetError),
            ):
                request.read()


class ClientTest(SocketCases, unittest.IsolatedAsyncioTestCase):
    client_class = Client

    def test_both_clients_have_the_same_methods(self):
        blocking, asynchronous = ({n for n in dir(c) if n[0] != "_"} for c in (Client, AsyncClient))
        self.assertEqual(blocking, asynchronous)

    def test_threads_share_max_connections(self):
        self.serve(8)  # a second connection would get no response
        with self.connect(max_connections=1) as client, ThreadPoolExecutor(8) as callers:
            self.assertEqual(list(callers.map(lambda _: client.get("ks", "k").data, range(8))), [VALUE] * 8)


class AsyncClientTest(SocketCases, unittest.IsolatedAsyncioTestCase):
    client_class = AsyncClient

    async def test_tasks_share_max_connections(self):
        self.serve(8)  # a second connection would get no response
        async with self.connect(max_connections=1) as client:
            calls = [asyncio.create_task(client.get("ks", "k")) for _ in range(9)]
            await asyncio.sleep(0)
            calls.pop(1).cancel()  # while it waits for the connection
            self.assertEqual([value.data for value in await asyncio.gather(*calls)], [VALUE] * 8)

    async def test_cancelled_call_closes_its_connection(self):
        received = threading.Event()

        def wait_for_end():
            with self.listener.accept()[0] as connection:
                connection.settimeout(TIMEOUT)
                read_head(connection)
                received.set()
                return connection.recv(1)

        end = self.threads.submit(wait_for_end)
        call = asyncio.create_task(self.connect().get("ks", "k"))
        await asyncio.to_thread(received.wait, TIMEOUT)
        call.cancel()
        self.assertEqual(await asyncio.wrap_future(end), b"")
        self.assertTrue(call.cancelled())

    async def test_call_ends_in_whichever_turn_it_is_cancelled(self):
        url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        spy = mock.patch.object(
            _Socket, "connection_made", autospec=True, side_effect=_Socket.connection_made
        )
        with spy as connections:
            for endpoints, turns in itertools.product((1, 2), range(1, 25)):
                call = asyncio.create_task(AsyncClient([url] * endpoints, timeout=600).put("ks", "k", ""))
                for _ in range(turns):
                    await asyncio.sleep(0)
                call.cancel()
                await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()}, timeout=TIMEOUT)
                self.assertTrue(call.cancelled(), f"after {turns} turns")
        self.assertEqual({made.args[1].is_closing() for made in connections.call_args_list}, {True})
