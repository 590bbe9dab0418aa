"""The default timeouts, on virtual time."""

import itertools
import unittest
from unittest import mock

from dynamo_client import BatchApply, BatchPut, Client, DynamoError

HEAD = b"HTTP/1.1 200 OK\r\nx-dynamo-node: n1\r\n"
EMPTY = HEAD + b"content-length: 0\r\n\r\n"


class VirtualNetwork:
    """Also its own socket. Each connection receives the (delay, bytes) of script(), and then nothing."""

    def __init__(self, script):
        self.script, self.time, self.connections = script, 0, 0

    async def connect(self, *_):
        self.steps = iter(self.script())
        self.connections += 1
        return self

    async def receive(self, timeout):
        delay, data = next(self.steps, (float("inf"), b""))
        self.time += min(delay, timeout)
        if delay > timeout:
            raise TimeoutError("timed out")
        return data

    async def send(self, *_):
        pass

    async def sleep(self, seconds):
        self.time += seconds

    def semaphore(self, _):
        return mock.Mock(acquire=mock.AsyncMock(return_value=True))

    def now(self):
        return self.time

    def is_reusable(self):
        return False

    def close(self):
        pass


def connect(script):
    network = VirtualNetwork(script)
    with mock.patch("dynamo_client._blocking._Network", return_value=network):
        return Client("http://127.0.0.1:1"), network


class TimeoutTest(unittest.TestCase):
    def test_no_call_waits_forever(self):
        scripts = {
            "silent": lambda: [],
            "stalls": lambda: [(0, HEAD + b"content-length: 99\r\n\r\n{")],
            "drips": lambda: itertools.chain([(0, HEAD + b"\r\n")], itertools.repeat((1, b" "))),
        }
        calls = [
            (lambda client: client.get("ks", "k"), False),
            (lambda client: next(client.watch("ks")), False),
            (lambda client: client.check_resolver("ks"), False),
            (lambda client: client.apply("ks", "k", {}), True),
            (lambda client: client.batch("ks", [BatchPut("k", "v")]), True),
            (lambda client: client.upload_resolver("ks", builtin="cart"), True),
        ]
        for (name, script), (i, (call, maybe_stored)) in itertools.product(scripts.items(), enumerate(calls)):
            client, network = connect(script)
            with self.subTest(server=name, call=i):
                with self.assertRaises(DynamoError) as raised:
                    call(client)
                self.assertEqual(raised.exception.maybe_stored, maybe_stored)
                self.assertLess(network.time, 125)

    def test_call_ends_within_6_s_if_seven_connections_reach_a_failed_node(self) -> None:
        closing = (
            b"HTTP/1.1 503 x\r\ncontent-type: application/problem+json\r\nconnection: close\r\n"
            b'retry-after: 1\r\n\r\n{"code":"not_ready","detail":""}'
        )
        for failure in ([], [(0, closing), (0, b"")]):
            client, network = connect(mock.Mock(side_effect=[failure] * 7 + [[(0, EMPTY)]] * 2))
            client.apply("ks", "k", {})
            self.assertLess(network.time, 6)

    def test_batch_of_operations_is_repeated_within_6_s(self) -> None:
        stored = HEAD + b'content-length: 14\r\n\r\n{"status":204}'
        client, network = connect(mock.Mock(side_effect=[[]] * 7 + [[(0, stored)]] * 2))
        client.batch("ks", [BatchApply("k", {})])
        self.assertLess(network.time, 6)

    def test_small_batch_may_take_30_s(self) -> None:
        stored = HEAD + b'content-length: 14\r\n\r\n{"status":204}'
        for item in (BatchPut("k", "v"), BatchApply("k", {})):
            client, network = connect(lambda: [(30, stored)])
            client.batch("ks", [item])
            self.assertEqual(network.connections > 1, isinstance(item, BatchApply))

    def test_plain_write_ends_within_6_s_of_silence(self) -> None:
        for write in (
            lambda client: client.put("ks", "k", "v"),
            lambda client: client.delete("ks", "k"),
        ):
            client, network = connect(list)
            with self.assertRaises(DynamoError) as raised:
                write(client)
            self.assertTrue(raised.exception.maybe_stored)
            self.assertEqual(network.connections, 1)
            self.assertLess(network.time, 6)

    def test_only_node_may_be_slow_also_for_probes(self) -> None:
        client, _ = connect(lambda: [(4.5, EMPTY)])
        self.assertTrue(client.get("ks", "k").found)

    def test_slow_upload_is_sent_once(self) -> None:
        client, network = connect(lambda: [(20, EMPTY)])
        client.put("ks", "k", bytes(1 << 20), context="c")
        self.assertEqual(network.connections, 1)

    def test_upload_may_take_the_nodes_max_timeout(self):
        client, _ = connect(lambda: [(30, HEAD + b'content-length: 13\r\n\r\n{"version":1}')])
        self.assertEqual(client.upload_resolver("ks", builtin="cart"), {"version": 1})

    def test_resumed_watch_catches_up(self):
        start = HEAD + b'content-type: text/event-stream\r\n\r\nevent: ready\ndata: {"catching_up":true}\n\n'
        client, _ = connect(lambda: [(0, start), (1, b'event: progress\ndata: {"caught_up":true}\n\n')])
        events = client.watch("ks", since="1")
        got = [(e.type, e.catching_up, e.caught_up) for e in (next(events), next(events), next(events))]
        self.assertEqual(got, [("ready", True, False), ("progress", False, True), ("progress", True, False)])

    def test_watch_outlasts_timeouts_and_replaces_a_silent_connection(self):
        start = HEAD + b"content-type: text/event-stream\r\n\r\nevent: ready\nid: 1\ndata: {}\n\n"
        client, network = connect(lambda: [(0, start), *[(15, b": heartbeat\n\n")] * 100])
        events = client.watch("ks")
        self.assertEqual([next(events).type, next(events).type], ["ready", "progress"])
        self.assertEqual(network.connections, 2)
        self.assertAlmostEqual(network.time, 1500 + 45, delta=1)
