"""When an update under lww drops its condition."""

import asyncio
import json
import re
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import test_health

from dynamo_client import AsyncClient, Client, DynamoError, Value
from dynamo_client._asyncio import _Socket
from dynamo_client._endpoint import Endpoint, Request
from dynamo_client._value import Reply

URLS = {f"n{i}": f"http://127.0.0.1:{i}" for i in range(1, 6)}
FIELDS = {"x-dynamo-node": "n", "x-dynamo-context": "AQ", "x-dynamo-needs-condition": "true", "etag": '"1"'}
PARTIAL = {"x-dynamo-inexact": "partial"}


def response(status: int, fields: dict[str, str], body: str = "") -> bytes:
    head = "".join(f"{name}: {text}\r\n" for name, text in {**fields, "content-length": len(body)}.items())
    return f"HTTP/1.1 {status} x\r\n{head}\r\n{body}".encode()


def strict_response(answer: str) -> bytes:
    if answer == "serves":
        return response(200, FIELDS)
    if answer == "stalls":
        return response(200, FIELDS, "a large value")[:-5]
    if answer.isdigit():  # from a proxy
        return response(int(answer), {})
    problem = json.dumps({"code": answer, "detail": ""})
    return response(
        401 if answer == "unauthorized" else 503, {"content-type": "application/problem+json"}, problem
    )


class MajorityTest(unittest.TestCase):
    """Ordinary reads are partial. answers has each host's response to a strict read, or "silent"."""

    def setUp(self) -> None:
        self.network = test_health.VirtualTimeTest()  # a subclass would inherit its tests
        self.network.setUp()
        self.addCleanup(self.network.doCleanups)
        self.network.respond, self.clock, self.loop = self.respond, self.network.clock, self.network.loop
        self.answers = dict.fromkeys(URLS, "quorum_unmet")
        self.answer_of: Callable[[str], str] = lambda host: self.answers[host]
        self.seconds: dict[str, float] = {}  # the latency of slow hosts
        self.checks: list[str] = []
        self.probes = 0
        self.puts: list[str] = []
        self.addCleanup(self.end_probes)

    def end_probes(self) -> None:
        self.loop.run_until_complete(asyncio.sleep(10))

    def respond(self, connection: _Socket, message: bytes) -> None:
        text = message.decode()
        host = "n" + re.findall(r"host: \S+:(\d)", text)[0]
        if "x-dynamo-check-majority: true" in text:
            self.checks.append(text.split()[1])
        self.probes += text.startswith("GET /readyz ")
        if self.answers[host] == "silent":
            return
        if text.startswith("PUT"):
            self.puts.append("conditional" if "if-match" in text else "plain")
            answer = response(204, FIELDS)
        elif "sloppy=false" in text:
            answer = strict_response(self.answer_of(host))
        else:
            answer = response(200, FIELDS | PARTIAL)
        self.loop.call_later(self.seconds.get(host, 0.001), connection.data_received, answer)

    def client(self, endpoints: int = 5, **options: Any) -> AsyncClient:
        """Returns a client that prefers the first hosts."""
        with mock.patch("random.randrange", lambda _: 0):
            return AsyncClient(list(URLS.values())[:endpoints], **options)

    def update(
        self,
        client: AsyncClient,
        change: Callable[[Value], Any] = lambda _: "",
        limit: float = 99,
        **options: Any,
    ) -> tuple[str | None, float]:
        """Returns the mark of the result or the code of the error, and the time of the call."""
        started = self.clock.now
        try:
            call = asyncio.wait_for(client.update("ks", "k", change, **options), limit)
            outcome = self.loop.run_until_complete(call).inexact
        except DynamoError as error:
            outcome = error.code
        except asyncio.TimeoutError:
            outcome = "cancelled"
        return outcome, self.clock.now - started

    def test_read_that_proves_no_silence_is_repeated(self) -> None:
        def break_connection(connection: _Socket) -> None:
            self.loop.call_later(0.01, connection.connection_lost, ConnectionResetError())

        def stall(_: _Socket) -> None:
            self.loop.call_later(0.01, setattr, self.clock, "now", self.clock.now + 5)

        def respond(connection: _Socket, message: bytes) -> None:
            if faults and b"127.0.0.1:2" in message and b"check-majority" in message:
                faults.pop()(connection)
            else:
                self.respond(connection, message)

        self.network.respond, self.answers["n2"] = respond, "serves"
        for faults, put in [
            ([break_connection], "conditional"),
            ([stall], "conditional"),
            ([break_connection] * 100, "plain"),
        ]:
            with self.subTest(fault=faults[0].__name__, times=len(faults)):
                self.puts.clear()
                self.update(self.client(2))
                self.assertEqual(self.puts, [put])

    def test_succeeds_if_the_majority_disappears_after_the_check(self) -> None:
        answers = iter(["serves"])
        self.answer_of = lambda _: next(answers, "quorum_unmet")
        self.assertEqual((self.update(self.client(2))[0], self.puts), ("partial", ["plain"]))

    def test_only_if_each_node_that_answers_lacks_a_majority(self) -> None:
        for first, second, puts in [
            ("quorum_unmet", "quorum_unmet", ["plain"]),
            ("quorum_unmet", "not_ready", ["plain"]),
            ("quorum_unmet", "silent", ["plain"]),
            ("quorum_unmet", "502", ["plain"]),
            ("quorum_unmet", "serves", ["conditional"]),
            ("quorum_unmet", "overloaded", []),
            ("quorum_unmet", "429", []),
            ("quorum_unmet", "unauthorized", []),
            ("not_ready", "not_ready", []),
            ("502", "silent", []),
        ]:
            with self.subTest(first=first, second=second):
                self.puts, self.answers = [], {"n1": first, "n2": second}
                outcome, _ = self.update(self.client(2))
                self.assertEqual((self.puts, outcome == "partial"), (puts, puts == ["plain"]))
        self.assertEqual(set(self.checks), {"/v1/kv/ks/k?r=quorum&sloppy=false&timeout=2s"})

    def test_never_with_an_idempotency_key_or_without_sloppy(self) -> None:
        for options in {"idempotency_key": "job"}, {"sloppy": False}:
            self.assertEqual(self.update(self.client(), **options)[0], "quorum_unmet")
        self.assertEqual((self.puts, self.checks), ([], []))

    def test_only_endpoint_gets_five_reads(self) -> None:
        self.assertEqual(self.update(self.client(1))[0], "partial")
        self.assertEqual((len(self.checks), self.probes), (5, 0))
        self.answer_of = lambda _: "serves" if len(self.checks) == 10 else "quorum_unmet"
        self.assertEqual((self.update(self.client(1))[0], self.puts), (None, ["plain", "conditional"]))

    def test_silent_endpoints_delay_only_the_first_calls(self) -> None:
        self.answers |= {"n2": "silent", "n4": "silent"}
        for limit, first_outcome in (99, "partial"), (1, "cancelled"):
            with self.subTest(limit=limit):
                client, started = self.client(), self.clock.now
                self.assertEqual(self.update(client, limit=limit)[0], first_outcome)
                while self.clock.now < started + 3.1:
                    self.update(client, limit=limit)
                self.probes = 0
                while self.clock.now < started + 18:
                    outcome, seconds = self.update(client, limit=limit)
                    self.assertEqual(outcome, "partial")
                    self.assertLess(seconds, 0.25)
                self.assertLessEqual(self.probes, 15 * len(URLS))

    def test_endpoint_that_was_slow_before_its_silence_delays_only_the_first_calls(self) -> None:
        client, self.seconds = self.client(2), {"n1": 0.15, "n2": 0.15}
        self.update(client)
        self.answers["n1"], self.seconds = "silent", {}
        self.assertEqual([self.update(client, limit=1)[0] for _ in range(8)][-3:], ["partial"] * 3)

    def test_silent_endpoint_that_accepts_no_connection_within_a_short_timeout(self) -> None:
        self.network.connect_seconds[URLS["n2"]] = 5
        client = self.client(timeout=1)
        self.assertEqual([self.update(client)[1] < 0.25 for _ in range(2)], [False, True])

    def test_slow_endpoint_never_counts_as_missing(self) -> None:
        self.answers["n2"], self.seconds["n2"] = "serves", 2.4
        client = self.client(2)
        for limit in [1] * 10 + [99] * 10:
            self.update(client, limit=limit)
        self.assertEqual(self.puts, ["conditional"] * 10)

    def check_return(self, pause: float, is_probed: bool) -> None:
        """n2 is silent, and then returns with a majority, but is slow."""
        client, self.answers["n2"] = self.client(2), "silent"
        for _ in range(3):
            self.assertEqual(self.update(client)[0], "partial")
        self.loop.run_until_complete(asyncio.sleep(pause))
        self.answers["n2"], self.seconds["n2"] = "serves", 0.8
        if is_probed:
            self.update(client)
            self.loop.run_until_complete(asyncio.sleep(1))
        self.assertEqual((self.update(client)[0], self.puts[-1]), (None, "conditional"))

    def test_silence_counts_until_a_probe_is_answered(self) -> None:
        self.check_return(5, is_probed=True)

    def test_silence_counts_for_ten_seconds(self) -> None:
        self.check_return(3 + 10, is_probed=False)

    def test_lost_probe_does_not_count_if_the_endpoint_has_answered_meanwhile(self) -> None:
        client, self.answers["n2"] = self.client(2), "silent"
        self.update(client, limit=1)
        self.answers["n2"] = "quorum_unmet"
        self.update(client)
        self.loop.run_until_complete(asyncio.sleep(3))  # the first call's probe times out
        self.answers["n2"], self.seconds["n2"] = "serves", 0.8
        self.update(client)
        self.assertEqual(self.puts, ["plain", "conditional"])

    def test_close_ends_the_probes(self) -> None:
        client, self.answers["n2"] = self.client(2), "silent"
        self.update(client, limit=1)
        self.loop.run_until_complete(asyncio.sleep(0.1))
        self.assertEqual(len(asyncio.all_tasks(self.loop)), 1)
        self.loop.run_until_complete(client.close())
        self.assertEqual(asyncio.all_tasks(self.loop), set())

    def test_slow_function_needs_a_new_check(self) -> None:
        for seconds, checks in (0.9, 5), (1.1, 10):
            self.checks.clear()
            outcome, _ = self.update(self.client(), lambda _, seconds=seconds: asyncio.sleep(seconds, ""))
            self.assertEqual((outcome, len(self.checks)), ("partial", checks))

    def test_majority_that_returns_during_a_slow_function(self) -> None:
        async def change(current: Value) -> str:
            marks.append(current.inexact)
            self.answers["n3"] = "serves"
            return await asyncio.sleep(1.1, "")

        marks: list[str | None] = []
        outcome, _ = self.update(self.client(), change)
        self.assertEqual((outcome, marks, self.puts), (None, ["partial", None], ["conditional"]))

    def test_failure_of_the_token_function_is_no_missing_majority(self) -> None:
        async def token() -> str:
            if not self.checks:
                return "first"
            await asyncio.sleep(3)
            raise failure

        self.answers["n2"] = "unauthorized"
        for failure in OSError(), asyncio.CancelledError():
            with self.subTest(failure), self.assertRaises((DynamoError, asyncio.CancelledError)):
                self.checks.clear()
                self.loop.run_until_complete(self.client(2, token=token).update("ks", "k", lambda _: ""))
            self.assertEqual(self.puts, [])

    def test_cancellation_is_no_missing_majority(self) -> None:
        self.answers["n2"] = "silent"
        self.assertEqual(self.update(self.client(2), limit=1)[0], "cancelled")
        self.end_probes()
        self.assertEqual(self.puts, [])

    def test_node_whose_value_stalls_does_not_count_as_missing(self) -> None:
        self.answers["n2"] = "stalls"
        self.update(self.client(2))
        self.assertEqual(self.puts, [])

    def test_burst_of_checks_keeps_the_limit_of_connections(self) -> None:
        async def burst() -> None:
            client = self.client(2, max_connections=8)
            await asyncio.gather(*(client.update("ks", str(i), lambda _: "") for i in range(100)))

        self.seconds["n2"], checks_in_first_second = 2, []
        self.loop.call_later(1, lambda: checks_in_first_second.extend(self.checks))
        self.loop.run_until_complete(burst())
        self.assertEqual((self.puts, len(checks_in_first_second)), (["plain"] * 100, 8 * 2))


class BlockingMajorityTest(unittest.TestCase):
    def test_threads_keep_their_changes_and_wait_for_no_probe(self) -> None:
        count, is_over, probes = 0, threading.Event(), []
        self.addCleanup(is_over.set)

        async def send(_: Endpoint, request: Request) -> Reply:
            nonlocal count
            if request.path == ["readyz"]:
                probes.append(threading.current_thread())
                is_over.wait()
            elif request.query["sloppy"] is False:
                raise DynamoError("quorum_unmet", "", 503)
            elif request.method == "PUT":
                count = int(request.body)
            return Reply(200, FIELDS | PARTIAL | {"etag": f'"{count}"'}, str(count).encode())

        client = Client(list(URLS.values()))
        with mock.patch.object(Endpoint, "send", send), ThreadPoolExecutor(8) as pool:
            results = list(
                pool.map(lambda _: client.update("ks", "k", lambda v: str(v.json() + 1)), range(40))
            )
        self.assertEqual(({result.inexact for result in results}, count), ({"partial"}, 40))
        self.assertEqual({probe.daemon for probe in probes}, {True})
