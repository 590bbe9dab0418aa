"""Bursts of calls and slow nodes, on virtual time."""

import asyncio
import re
import threading
import time
import unittest
from collections import Counter
from collections.abc import Awaitable, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import test_health
from test_retry import ENDPOINTS

from dynamo_client import AsyncClient, BatchApply, BatchPut, Client
from dynamo_client._asyncio import _Socket

N1, N2, _ = ENDPOINTS


def response(is_slow: bool = False, body: str = '{"status":204}') -> bytes:
    mark = "x-dynamo-slow: true\r\n" if is_slow else ""
    return f"HTTP/1.1 200 OK\r\nx-dynamo-node: n\r\n{mark}content-length: {len(body)}\r\n\r\n{body}".encode()


class LoadTest(unittest.TestCase):
    """Clients begin at their first endpoint."""

    def setUp(self) -> None:
        self.network = test_health.VirtualTimeTest()
        self.network.setUp()
        self.network.respond = self.respond
        self.addCleanup(self.network.doCleanups)
        first = mock.patch("random.randrange", return_value=0)
        first.start()
        self.addCleanup(first.stop)
        self.slow: set[str] = set()
        self.requests: Counter[str] = Counter()
        # Returns the seconds that a request to an endpoint takes, and the response.
        self.node: Callable[[str, bytes], tuple[float, bytes]] = self.prompt_node

    def prompt_node(self, endpoint: str, _: bytes) -> tuple[float, bytes]:
        return 0.001, response(endpoint in self.slow)

    def respond(self, connection: _Socket, message: bytes) -> None:
        endpoint = "http://" + re.findall(r"host: (\S+)", message.decode())[0]
        if message.startswith(b"GET /readyz"):  # a probe takes longer than the call that starts it
            seconds, answer = 0.02, response(endpoint in self.slow)
        else:
            self.requests[endpoint] += 1
            seconds, answer = self.node(endpoint, message)
        self.network.loop.call_later(seconds, connection.data_received, answer)

    def burst(self, count: int, call: Callable[[], Awaitable[object]]) -> tuple[list[float], list[object]]:
        """Starts all calls at once. Returns the seconds of those that succeed, and the errors."""
        started = self.network.clock.now

        async def timed() -> float:
            await call()
            return self.network.clock.now - started

        async def gather() -> list[object]:
            return await asyncio.gather(*(timed() for _ in range(count)), return_exceptions=True)

        results = self.network.loop.run_until_complete(gather())
        seconds = [result for result in results if isinstance(result, float)]
        return seconds, [result for result in results if not isinstance(result, float)]

    def count_calls(self, client: AsyncClient) -> Counter[str]:
        """Makes 30 calls in three seconds, and counts them by endpoint."""
        self.requests = Counter()
        for _ in range(30):
            self.network.loop.run_until_complete(client.put("ks", "k", ""))
            self.network.loop.run_until_complete(asyncio.sleep(0.1))
        return self.requests

    def test_burst_waits_its_turn_for_longer_than_the_timeouts(self) -> None:
        self.node = lambda *_: (2, response())
        client = AsyncClient(N1)
        seconds, errors = self.burst(640, lambda: client.put("ks", "k", ""))
        self.assertEqual((errors, max(seconds), self.network.connections), ([], 20, 64))

    def test_slow_start_of_a_burst_is_no_outage(self) -> None:
        client = AsyncClient(N1)

        async def put() -> None:
            self.network.clock.now += 0.1  # the processor time of a call on a very busy machine
            await client.put("ks", "k", "")

        self.assertEqual(self.burst(300, put)[1], [])

    def test_slow_batches_starve_no_call(self) -> None:
        self.node = lambda _, message: (2 if b"/slow" in message else 0.001, response())
        client = AsyncClient(N1)

        async def put_beside_batches() -> None:
            batches = asyncio.gather(*(client.batch("slow", [BatchPut("k", "")]) for _ in range(100)))
            await asyncio.sleep(1)
            await client.put("ks", "k", "")
            self.assertLess(self.network.clock.now, 1.01)
            await batches

        self.assertEqual(self.burst(1, put_beside_batches)[1], [])

    def test_silent_node_holds_up_no_other_call(self) -> None:
        self.node = lambda endpoint, _: (60 if endpoint == N1 else 0.001, response())
        client = AsyncClient(ENDPOINTS)
        seconds, errors = self.burst(300, lambda: client.put("ks", "k", ""))
        self.assertEqual(len(errors), 64)
        self.assertLess(max(seconds), 0.3)

    def test_wait_is_no_retry_time_for_the_items_of_a_batch(self) -> None:
        refusal = response(body='{"status":503,"code":"not_ready"}')
        self.node = lambda *_: (1, refusal if self.requests[N1] in (15, 31) else response())
        client = AsyncClient(N1, max_connections=1)
        _, errors = self.burst(30, lambda: client.batch("ks", [BatchApply("k", {})]))
        self.assertEqual((errors, self.requests[N1]), ([], 32))

    def test_function_of_an_update_may_call_the_client(self) -> None:
        client = AsyncClient(ENDPOINTS, max_connections=1)

        async def change(_: object) -> str:
            await client.put("ks", "other", "")
            return "v"

        self.assertEqual(self.burst(3, lambda: client.update("ks", "k", change))[1], [])

    def test_client_leaves_a_slow_endpoint_and_returns_to_it(self) -> None:
        client = AsyncClient([N1, N2])
        self.assertEqual(self.count_calls(client), {N1: 30})
        self.slow = {N1}
        self.assertEqual(self.count_calls(client), {N1: 1, N2: 29})
        self.assertEqual(self.count_calls(client), {N2: 30})
        self.slow = set()
        self.count_calls(client)
        self.assertEqual(self.count_calls(client), {N1: 30})

    def overtake_n1(self) -> AsyncClient:
        """Returns a client whose read from n1 was so late that its early copy has won."""
        client = AsyncClient([N1, N2])
        self.count_calls(client)
        self.node = lambda endpoint, _: (0.5 if endpoint == N1 else 0.001, response())
        self.network.loop.run_until_complete(client.get("ks", "k"))
        self.node = self.prompt_node
        return client

    def test_client_returns_to_a_slow_endpoint_that_an_early_copy_has_overtaken(self) -> None:
        client = self.overtake_n1()
        self.assertEqual(self.count_calls(client), {N2: 30})
        self.slow = {N1}  # the other members have noticed it
        for _ in range(5):
            self.assertEqual(self.count_calls(client), {N2: 30})
        self.slow = set()
        self.count_calls(client)
        self.assertEqual(self.count_calls(client), {N1: 30})

    def test_client_returns_to_a_slow_endpoint_whose_connection_was_late(self) -> None:
        client = AsyncClient([N1, N2])
        self.network.connect_seconds, self.slow = {N1: 0.5}, {N1}
        self.assertEqual(self.count_calls(client), {N2: 30})
        self.network.connect_seconds, self.slow = {}, set()
        self.count_calls(client)
        self.assertEqual(self.count_calls(client), {N1: 30})

    def test_client_stays_away_from_an_overtaken_endpoint_that_was_only_late(self) -> None:
        client = self.overtake_n1()
        for _ in range(4):
            self.assertEqual(self.count_calls(client), {N2: 30})
        connections = self.network.connections
        self.assertEqual(self.count_calls(client), {N2: 30})
        self.assertEqual(self.network.connections, connections, "the probes have ended")

    def test_client_stays_away_from_an_overtaken_endpoint_that_was_off(self) -> None:
        client = self.overtake_n1()
        self.network.connect_seconds = {N1: 60}
        self.count_calls(client)
        self.network.connect_seconds, connections = {}, self.network.connections
        for _ in range(4):
            self.assertEqual(self.count_calls(client), {N2: 30})
        self.assertEqual(self.network.connections, connections, "one silent probe is the last")

    def test_client_leaves_a_slow_endpoint_for_one_that_has_failed_earlier(self) -> None:
        client = AsyncClient([N1, N2])
        self.network.connect_seconds = {N1: 60}
        self.assertEqual(self.count_calls(client), {N2: 30})
        self.network.connect_seconds, self.slow = {}, {N2}
        self.count_calls(client)
        self.assertEqual(self.count_calls(client), {N1: 30})

    def test_slow_endpoint_serves_if_no_other_does(self) -> None:
        self.slow = {N1}
        self.network.connect_seconds = {N2: 60}
        for endpoints in ([N1], [N1, N2]):
            client = AsyncClient(endpoints)
            self.assertEqual(self.count_calls(client), {N1: 30})
            self.network.loop.run_until_complete(client.close())
            self.network.loop.run_until_complete(asyncio.sleep(0.001))
            self.assertEqual(asyncio.all_tasks(self.network.loop), set(), "close ends the probe of n2")


class BlockingTest(unittest.TestCase):
    def serve(self, name: str) -> str:
        test = self

        class Node(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response_only(200)
                self.send_header("x-dynamo-node", name)
                if name in test.slow:
                    self.send_header("x-dynamo-slow", "true")
                self.end_headers()
                self.wfile.write(name.encode())

        node = ThreadingHTTPServer(("127.0.0.1", 0), Node)
        threading.Thread(target=node.serve_forever, args=[0.01]).start()
        self.addCleanup(node.server_close)
        self.addCleanup(node.shutdown)
        return f"http://127.0.0.1:{node.server_port}"

    def test_client_leaves_a_slow_endpoint_and_returns_to_it(self) -> None:
        self.slow = {"n1"}
        endpoints = [self.serve("n1"), self.serve("n2")]
        with (
            mock.patch("random.randrange", return_value=0),
            mock.patch("dynamo_client._endpoint._SLOW_PROBE_PAUSE_SECONDS", 0),
            mock.patch("dynamo_client._health._MIN_OVERDUE_SECONDS", 600),
            mock.patch("dynamo_client._health._MIN_COPY_DELAY_SECONDS", 600),
            mock.patch("dynamo_client._endpoint.PROBE_TIMEOUT_SECONDS", 600),
            Client(endpoints, timeout=600) as client,
        ):
            self.assertEqual([client.get("ks", "k").data for _ in range(3)], [b"n1", b"n2", b"n2"])
            self.slow = set()
            deadline = time.monotonic() + 100
            while client.get("ks", "k").data != b"n1":
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)
