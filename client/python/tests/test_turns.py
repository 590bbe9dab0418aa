"""Updates of one client that compete for a key, on virtual time."""

import asyncio
import selectors
import unittest
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from dynamo_client import AsyncClient, DynamoError, Value, _asyncio
from dynamo_client._endpoint import Request
from dynamo_client._transport import Transport
from dynamo_client._value import Reply

ENDPOINT = "http://127.0.0.1:1"


def increment(current: Value) -> str:
    return str(current.json() + 1)


class VirtualClock(selectors.SelectSelector):
    """Skips the time for which an event loop would wait."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "deadlock"
        self.now += timeout
        return []


class TurnsTest(unittest.TestCase):
    """The node has one counter under lww, which is also its ETag. check may fail a request."""

    def setUp(self) -> None:
        self.count = 0
        self.latency = 0.3
        self.check: Callable[[Request], None] = lambda _: None
        self.clock = VirtualClock()
        self.loop = asyncio.SelectorEventLoop(self.clock)
        self.addCleanup(self.loop.close)
        for patcher in (
            mock.patch.object(Transport, "send", self.send),
            mock.patch.object(self.loop, "time", lambda: self.clock.now),
            mock.patch.object(_asyncio._Network, "now", lambda _: self.clock.now),
        ):
            patcher.start()
            self.addCleanup(patcher.stop)
        self.client = AsyncClient(ENDPOINT)

    async def send(self, request: Request) -> Reply:
        await asyncio.sleep(self.latency)
        return self.respond(request)

    def respond(self, request: Request) -> Reply:
        self.check(request)
        if request.method == "PUT":
            if request.headers["if-match"] not in (None, f'"{self.count}"'):
                raise DynamoError("precondition_failed", "", 412)
            self.count = int(request.body)
        headers = {"x-dynamo-context": "AQ", "etag": f'"{self.count}"', "x-dynamo-needs-condition": "true"}
        return Reply(200, headers, str(self.count).encode())

    def update(self, change: Callable[[Value], Any] = increment, **options: Any) -> Awaitable[Any]:
        return self.client.update("ks", "k", change, **options)

    def burst(self, calls: int, seconds: float, call: Callable[[int], Awaitable[Any]]) -> list[Any]:
        """Starts calls in order, and returns their results or errors. They must end in time."""

        async def start(i: int) -> Any:
            await asyncio.sleep(i / 1e6)
            return await call(i)

        async def run() -> list[Any]:
            results = asyncio.gather(*map(start, range(calls)), return_exceptions=True)
            return await asyncio.wait_for(results, seconds)

        return self.loop.run_until_complete(run())

    def test_queue_gives_up_together(self) -> None:
        def check(request: Request) -> None:
            if request.method == "PUT" and request.headers["if-match"]:
                raise DynamoError("precondition_failed", "", 412)

        self.check = check
        self.latency = 0.005
        results = self.burst(60, 8, lambda _: self.update())
        self.assertEqual(({result.inexact for result in results}, self.count), ({"partial"}, 60))

    def test_loser_reads_one_primary_before_it_overwrites(self) -> None:
        def check(request: Request) -> None:
            if request.query.get("r") == "quorum":
                raise DynamoError("quorum_unmet", "", 503)

        def change(current: Value) -> str:
            self.count = 100
            return increment(current)

        self.check = check
        self.burst(1, 60, lambda _: self.update(change))
        self.assertEqual(self.count, 101)
