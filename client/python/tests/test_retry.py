"""The retry policy and the queue for connections, on virtual time."""

import asyncio
import math
import selectors
import unittest
from collections.abc import Awaitable, Callable
from typing import TypeVar
from unittest import mock

from dynamo_client import AsyncClient, DynamoError, _blocking
from dynamo_client._asyncio import _Network
from dynamo_client._endpoint import Endpoint, parse_retry_after
from dynamo_client._http import Response
from dynamo_client._network import forever
from dynamo_client._retry import RetryBudget
from dynamo_client._value import Reply

T = TypeVar("T")

ENDPOINTS = [f"http://127.0.0.1:{port}" for port in (1, 2, 3)]
SUCCESS = b"HTTP/1.1 200 OK\r\nx-dynamo-node: n1\r\n\r\n"

# Returns the response to a request that arrives at the given time.
Node = Callable[[float], Awaitable[bytes]]


class VirtualSelector(selectors.DefaultSelector):
    """Advances a clock instead of waiting."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.now += timeout or 0
        return []


def refusal(code: str, retry_after: int = 1) -> bytes:
    head = f"HTTP/1.1 503 x\r\ncontent-type: application/problem+json\r\nretry-after: {retry_after}\r\n\r\n"
    return f'{head}{{"code":"{code}","detail":""}}'.encode()


def answers_after(seconds: float, response: bytes) -> Node:
    return lambda _: asyncio.sleep(seconds, response)


class RetryTest(unittest.TestCase):
    def run_calls(self, count: int, node: Node, endpoints: list[str] = ENDPOINTS, **options: object) -> None:
        """Runs concurrent operations, and sets errors."""

        async def gather() -> list[object]:
            client = AsyncClient(endpoints, **options)
            calls = (client.apply("ks", "k", {}) for _ in range(count))
            return await asyncio.gather(*calls, return_exceptions=True)

        self.errors = [result for result in self.simulate(node, gather()) if isinstance(result, Exception)]
        self.assertEqual([error for error in self.errors if not isinstance(error, DynamoError)], [])

    def simulate(self, node: Node, calls: Awaitable[T]) -> T:
        """Returns the result of calls. Sets the times of all attempts, and the time that they took."""
        clock = VirtualSelector()
        self.attempts: list[float] = []

        async def send(endpoint: Endpoint, request: mock.Mock) -> Reply:
            self.attempts.append(clock.now)
            response = Response(mock.AsyncMock(side_effect=[await node(clock.now), b""]))
            await response.read_head()
            return await endpoint.read(request, response)

        loop = asyncio.SelectorEventLoop(clock)
        self.addCleanup(loop.close)
        with (
            mock.patch.object(loop, "time", lambda: clock.now),
            mock.patch.object(_Network, "now", lambda _: clock.now),
            mock.patch.object(Endpoint, "send", send),
        ):
            result = loop.run_until_complete(calls)
        self.seconds = clock.now
        return result

    def test_call_waits_for_retry_after_and_longer_with_each_overload(self) -> None:
        self.run_calls(1, mock.AsyncMock(return_value=refusal("overloaded")))
        self.assertIn(len(self.attempts), range(9, 16))
        self.assertGreaterEqual(self.attempts[3], 1)
        self.assertGreaterEqual(self.attempts[6] - self.attempts[5], 2)

    def test_call_ends_if_retry_after_is_beyond_its_retry_timeout(self) -> None:
        self.run_calls(1, mock.AsyncMock(return_value=refusal("not_ready", 30)))
        self.assertEqual((len(self.errors), self.attempts), (1, [0, 0, 0]))

    def test_budget_limits_the_retries_in_an_overload(self) -> None:
        self.run_calls(500, mock.AsyncMock(return_value=refusal("overloaded")))
        self.assertEqual(len(self.errors), 500)
        self.assertLess(len(self.attempts), 800)

    def test_budget_limits_the_retries_after_a_slow_quorum_unmet(self) -> None:
        self.run_calls(500, answers_after(2, refusal("quorum_unmet")), max_connections=500)
        self.assertEqual(len(self.errors), 500)
        self.assertLess(len(self.attempts), 800)

    def test_prompt_quorum_unmet_takes_nothing_from_the_budget_after_a_long_queue(self) -> None:
        async def node(now: float) -> bytes:
            await asyncio.sleep(0.5)
            return refusal("quorum_unmet") if now < 5 else SUCCESS

        with mock.patch.object(RetryBudget, "take") as take:
            self.run_calls(5, node, ENDPOINTS[:1], max_connections=1)
        self.assertEqual((self.errors, take.call_count), ([], 0))

    def test_429_of_a_proxy_counts_as_an_overload(self) -> None:
        async def update() -> None:
            await AsyncClient(ENDPOINTS[:1]).update("ks", "k", lambda _: "v")

        with self.assertRaises(DynamoError) as caught:
            self.simulate(answers_after(0, b"HTTP/1.1 429 x\r\nretry-after: 2\r\n\r\n"), update())
        error = caught.exception
        self.assertEqual((error.status, error.maybe_stored, error.retry_after), (429, False, 2))
        self.assertIn(len(self.attempts), (3, 4))
        self.assertGreaterEqual(self.attempts[1], 2)

    def test_backlog_drains_after_an_overload(self) -> None:
        async def node(now: float) -> bytes:
            return refusal("overloaded") if now < 2 else SUCCESS

        self.run_calls(200, node)
        self.assertEqual(self.errors, [])

    def test_many_calls_outlast_a_restart_of_the_only_endpoint(self) -> None:
        async def node(now: float) -> bytes:
            if now < 3:
                raise DynamoError("unreachable", "connection refused")
            return refusal("not_ready") if now < 6 else SUCCESS

        self.run_calls(200, node, ENDPOINTS[:1])
        self.assertEqual(self.errors, [])

    def test_queue_behind_a_silent_node_fails_as_not_sent(self) -> None:
        async def node(_: float) -> bytes:
            await asyncio.sleep(2)
            raise DynamoError("unreachable", "timed out", 0, True)

        self.run_calls(900, node, ENDPOINTS[:1], retry_timeout=1)
        self.assertEqual((len(self.errors), len(self.attempts), self.seconds), (900, 64, 2))
        self.assertEqual(sum(error.maybe_stored for error in self.errors), 64)

    def test_queued_call_ends_although_no_connection_becomes_free(self) -> None:
        async def get_behind_a_long_call() -> None:
            client = AsyncClient(ENDPOINTS[:1], max_connections=1)
            long_call = asyncio.create_task(client.check_resolver("ks"))
            await asyncio.sleep(1)
            with self.assertRaisesRegex(DynamoError, "not sent"):
                await client.get("ks", "k")
            long_call.cancel()

        self.simulate(answers_after(60, SUCCESS), get_behind_a_long_call())
        self.assertEqual((self.attempts, self.seconds), ([0], 11))

    def test_queue_keeps_its_order_at_a_slow_node_without_a_retry_timeout(self) -> None:
        finished: list[int] = []

        async def apply(client: AsyncClient, number: int) -> None:
            await asyncio.sleep(number)
            await client.apply("ks", "k", {})
            finished.append(number)

        async def apply_all() -> None:
            client = AsyncClient(ENDPOINTS[:1], max_connections=1, retry_timeout=0)
            await asyncio.gather(*(apply(client, number) for number in range(20)))

        self.simulate(answers_after(4, SUCCESS), apply_all())
        self.assertEqual(finished, list(range(20)))

    def test_queue_outlasts_the_failover_from_a_silent_node(self) -> None:
        async def node(now: float) -> bytes:
            if now < 5:
                await asyncio.sleep(5)
                raise DynamoError("unreachable", "timed out", 0, True)
            return SUCCESS

        self.run_calls(200, node, retry_timeout=1)
        self.assertEqual(self.errors, [])

    def test_cancelled_wait_keeps_no_slot(self) -> None:
        async def cancel_after(steps: int) -> bool:
            slots = _Network().semaphore(1)
            await slots.acquire(forever)
            waiter = asyncio.create_task(slots.acquire(forever))
            await asyncio.sleep(1)
            slots.release()
            for _ in range(steps):
                await asyncio.sleep(0)
            if not waiter.cancel():
                slots.release()
            return await slots.acquire(lambda: 1 if asyncio.get_running_loop().time() < 5 else 0)

        for steps in range(5):
            self.assertTrue(self.simulate(mock.AsyncMock(), cancel_after(steps)), steps)

    def test_blocking_wait_for_a_slot_ends_when_no_time_is_left(self) -> None:
        slots = _blocking._Network().semaphore(1)
        self.assertTrue(_blocking._run(slots.acquire(lambda: 0)))
        seconds_left = mock.Mock(side_effect=[0.001, 0.001, 0])
        self.assertFalse(_blocking._run(slots.acquire(seconds_left)))
        self.assertEqual(seconds_left.call_count, 3)

    def test_long_queue_on_a_healthy_cluster_outlasts_a_restart(self) -> None:
        async def node(now: float) -> bytes:
            await asyncio.sleep(0.5)
            return refusal("not_ready") if 20 < now < 22 else SUCCESS

        self.run_calls(100, node, ENDPOINTS[:1], max_connections=2)
        self.assertEqual(self.errors, [])

    def test_403_renews_the_token_at_most_once_a_second(self) -> None:
        async def node(_: float) -> bytes:
            await asyncio.sleep(0.1)
            return refusal("forbidden").replace(b"503", b"403")

        token = mock.Mock(return_value="ann")
        self.run_calls(25, node, token=token, max_connections=1)
        self.assertEqual({error.code for error in self.errors}, {"forbidden"})
        self.assertEqual(token.call_count, 1 + math.ceil(self.seconds))

    def test_retry_after_has_seconds_or_a_date(self) -> None:
        headers = ["2", "Thu, 01 Jan 1970 00:00:03 GMT", "9" * 400, "soon", ""]
        with mock.patch("time.time", return_value=0):
            self.assertEqual([parse_retry_after(header) for header in headers], [2, 3, 60, 0, 0])
