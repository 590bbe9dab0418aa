"""The health of endpoints and early copies. The tables are shared with the other clients."""

import asyncio
import socket
import threading
import time
import unittest
from collections.abc import Awaitable, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest import mock

from test_retry import ENDPOINTS, VirtualSelector

from dynamo_client import AsyncClient, Client, DynamoError
from dynamo_client._asyncio import _Network, _Socket
from dynamo_client._health import Health, State

TESTDATA = Path(__file__).parents[2] / "testdata"
CALLS: dict[str, Callable[[Any], Any]] = {
    "get": lambda client: client.get("ks", "k"),
    "apply": lambda client: client.apply("ks", "k", {}),
    "create": lambda client: client.create("ks", "k", ""),
    "create-w1": lambda client: client.create("ks", "k", "", w=1),
    "put": lambda client: client.put("ks", "k", ""),
    "exact-put": lambda client: client.put("ks", "k", "", context="Ag"),
    "plain-put": lambda client: client.put("ks", "k", "", context="AQ"),
}


async def run_calls(calls: str) -> None:
    """Makes the calls in the first column of copies.txt, with a new client."""
    name, _, times = calls.partition("@")
    client = AsyncClient(ENDPOINTS)

    async def call_at(milliseconds: str) -> None:
        await asyncio.sleep(int(milliseconds) / 1000)
        await CALLS[name](client)

    await asyncio.gather(*map(call_at, (times or "0").split(",")))


def response(status: str) -> bytes:
    body = '{"code":"refused","detail":"","maybe_stored":false}'
    return (
        f"HTTP/1.1 {status} x\r\nx-dynamo-node: n1\r\nx-request-id: {status}\r\n"
        f"content-type: application/problem+json\r\ncontent-length: {len(body)}\r\n\r\n{body}"
    ).encode()


class ModelTest(unittest.TestCase):
    def test_table(self) -> None:
        for line in (TESTDATA / "health.txt").read_text().splitlines():
            if not line[:1].isdigit():
                health = Health()
                continue
            milliseconds, action, word, *rest = line.split()
            now = int(milliseconds) / 1000
            if action == "state":
                self.assertEqual(health.state(now), State[word.upper()], line)
            elif action == "copy":
                self.assertAlmostEqual(health.copy_delay(word), int(rest[0]) / 1000, msg=line)
            elif action == "probe":
                self.assertEqual(health.start_probe(now), word == "true", line)
            elif action == "served":
                health.served(word, int(rest[0]) / 1000)
            elif action == "sent":
                health.sent(now, word)
            else:
                getattr(health, action)(now, State[word.upper()])


class VirtualTimeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.clock = VirtualSelector()
        self.loop = asyncio.SelectorEventLoop(self.clock)
        self.addCleanup(self.loop.close)
        self.steps: list[str] = []  # as in copies.txt; further attempts succeed at once
        self.attempts = 0
        self.connections = 0
        self.connect_seconds: dict[str, float] = {}
        for patch in (
            mock.patch.object(self.loop, "time", lambda: self.clock.now),
            mock.patch.object(time, "time", lambda: self.clock.now),
            mock.patch.object(_Network, "now", lambda _: self.clock.now),
            mock.patch.object(_Socket, "is_reusable", lambda _: True),
            mock.patch.object(self.loop, "create_connection", self.connect),
        ):
            patch.start()
            self.addCleanup(patch.stop)

    async def connect(self, _factory: object, host: str, port: int, **_: object) -> tuple[None, _Socket]:
        await asyncio.sleep(self.connect_seconds.get(f"http://{host}:{port}", 0))
        self.connections += 1
        connection = _Socket()
        connection.connection_made(mock.Mock(write=lambda message: self.respond(connection, message)))
        return None, connection

    def respond(self, connection: _Socket, message: bytes) -> None:
        is_probe = message.startswith(b"GET /readyz")
        self.attempts += not is_probe
        milliseconds, status = ("1:200" if is_probe or not self.steps else self.steps.pop(0)).split(":")
        if status == "lost":
            self.loop.call_later(int(milliseconds) / 1000, connection.eof_received)
        else:
            self.loop.call_later(int(milliseconds) / 1000, connection.data_received, response(status))

    def check(self, call: Awaitable[object], want: str, max_seconds: float, attempts: int) -> None:
        started = self.clock.now
        self.attempts = 0
        outcome: str | None = "ok"
        try:
            self.loop.run_until_complete(call)
        except DynamoError as error:
            outcome = error.code if error.maybe_stored else error.request_id
        self.assertEqual((outcome, self.attempts), (want, attempts))
        self.assertLessEqual(self.clock.now - started, max_seconds)
        self.loop.run_until_complete(asyncio.sleep(0.001))
        self.assertEqual(asyncio.all_tasks(self.loop), set())

    def test_table_of_early_copies(self) -> None:
        for line in (TESTDATA / "copies.txt").read_text().splitlines():
            if line[:1].isalpha():
                call, want, max_ms, *self.steps = line.split()
                with self.subTest(line):
                    self.check(run_calls(call), want, int(max_ms) / 1000, len(self.steps))

    def test_slow_requests_stay_at_their_endpoint_in_an_overload(self) -> None:
        self.steps = ["1:429", "1000:200", "1000:200", "1000:200"]
        with mock.patch.object(self.loop, "create_connection", side_effect=self.connect) as connect:
            self.check(run_calls("get@0,300,600"), "ok", 1.65, 4)
        self.assertEqual(len({call.args[1:] for call in connect.call_args_list[1:]}), 1)

    def test_slow_request_to_one_address_gets_no_copy(self) -> None:
        for call in CALLS.values():
            self.steps = ["2000:200"]
            self.check(call(AsyncClient(ENDPOINTS[0])), "ok", 2.05, 1)

    def test_call_is_prompt_while_each_machine_in_turn_is_off(self) -> None:
        for call in CALLS.values():
            client = AsyncClient(ENDPOINTS)
            for off in ENDPOINTS * 3:
                self.clock.now += 60
                self.connect_seconds = {off: 60}
                self.check(call(client), "ok", 0.3, 1)
                self.check(call(client), "ok", 0.01, 1)

    def test_probe_brings_back_an_endpoint_for_a_copy(self) -> None:
        client = AsyncClient(ENDPOINTS)
        for _ in range(9):
            self.clock.now += 5
            self.steps = ["60000:200"]
            self.check(CALLS["get"](client), "ok", 0.3, 2)

    def test_slow_handshake_is_not_repeated(self) -> None:
        self.connect_seconds = dict.fromkeys(ENDPOINTS, 1)
        self.check(CALLS["put"](AsyncClient(ENDPOINTS)), "ok", 1.01, 1)

    def test_idle_connection_is_dropped(self) -> None:
        client = AsyncClient(ENDPOINTS[0])
        for pause, connections in ((0, 1), (29, 1), (31, 2)):
            self.clock.now += pause
            self.check(CALLS["put"](client), "ok", 1, 1)
            self.assertEqual(self.connections, connections)

    def test_each_address_of_a_name_is_tried(self) -> None:
        self.connect_seconds = {"http://127.0.0.2:1": 60}
        addresses = [(("127.0.0.2", 1),), (("127.0.0.1", 1),)]
        with mock.patch.object(self.loop, "getaddrinfo", mock.AsyncMock(return_value=addresses)):
            self.check(CALLS["put"](AsyncClient("http://db.test:1")), "ok", 5.1, 1)


class Node(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.wfile.write(response("200"))

    def do_PUT(self) -> None:
        self.do_GET()


class BlockingTest(unittest.TestCase):
    def test_call_leaves_a_silent_node_without_a_timeout(self) -> None:
        with (
            socket.create_server(("127.0.0.1", 0)) as silent,
            ThreadingHTTPServer(("127.0.0.1", 0), Node) as node,
        ):
            threading.Thread(target=node.serve_forever, args=[0.01]).start()
            self.addCleanup(node.shutdown)
            # With https, the silent node stalls the handshake, so that the put is not sent.
            for scheme, call in (("http", "get"), ("http", "create"), ("https", "put")):
                urls = [
                    f"{scheme}://127.0.0.1:{silent.getsockname()[1]}",
                    f"http://127.0.0.1:{node.server_port}",
                ]
                with mock.patch("random.randrange", return_value=0), Client(urls, timeout=120) as client:
                    started = time.monotonic()
                    CALLS[call](client)
                    self.assertLess(time.monotonic() - started, 100)
