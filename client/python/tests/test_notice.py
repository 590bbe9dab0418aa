"""The option on_notice, on virtual time. The table is shared with the other clients."""

import asyncio
import json
import unittest
from collections.abc import Awaitable, Callable
from unittest import mock

import test_health

from dynamo_client import AsyncClient, BatchApply, BatchGet, DynamoError, Notice
from dynamo_client._asyncio import _Socket


async def watch(client: AsyncClient) -> None:
    events = client.watch("ks")
    while (await anext(events)).type != "change":
        pass
    await events.aclose()


CALLS: dict[str, Callable[[AsyncClient], Awaitable[object]]] = {
    "get": lambda client: client.get("ks", "k/é"),
    "put": lambda client: client.put("ks", "k/é", ""),
    "batch": lambda client: client.batch("ks", [BatchApply("k/é", {})]),
    "split": lambda client: client.batch("ks", [BatchGet("a"), BatchGet("b")]),
    "watch": watch,
}
ENDPOINTS = {"a": "http://127.0.0.1:1", "b": "http://127.0.0.1:2"}
NAMES = {url: name for name, url in ENDPOINTS.items()}


def response(step: str, is_watch: bool) -> bytes:
    status, kind, body = "200", "application/json", '{"status":200}'
    if step.isdigit():
        code = {"401": "unauthorized", "413": "too_large", "503": "not_ready"}[step]
        status, kind, body = step, "application/problem+json", json.dumps({"code": code, "detail": ""})
    elif step == "item":
        body = '{"status":503,"code":"not_ready"}'
    elif is_watch:
        event, data = "ready" if step == "ended" else "change", '{"key":"k","etag":"e","deleted":false}'
        kind, body = "text/event-stream", f"event: {event}\nid: c\ndata: {data}\n\n"
    headers = f"x-dynamo-node: n\r\ncontent-type: {kind}\r\ncontent-length: {len(body)}\r\n"
    headers += "x-dynamo-slow: true\r\n" if step == "slow" else ""
    return f"HTTP/1.1 {status} x\r\n{headers}\r\n{body}".encode()


class NoticeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.network = test_health.VirtualTimeTest()
        self.network.setUp()
        self.network.respond = self.respond
        self.addCleanup(self.network.doCleanups)

    def respond(self, connection: _Socket, message: bytes) -> None:
        step = "ok" if message.startswith(b"GET /readyz") else self.steps.pop(0)
        if step == "lost":
            self.network.loop.call_soon(connection.eof_received)
        elif step != "silent":
            self.network.loop.call_soon(connection.data_received, response(step, b"/watch/" in message))

    def record(self, notice: Notice) -> None:
        cause = notice.cause and (notice.cause.status or notice.cause.code)
        endpoints = NAMES.get(notice.endpoint), NAMES.get(notice.next_endpoint)
        fields = notice.kind, notice.keyspace, notice.key, *endpoints, cause
        self.notices.append(" ".join(str(field) for field in fields if field))

    def record_and_raise(self, notice: Notice) -> None:
        self.record(notice)
        raise ValueError("the logger has failed")

    async def record_in_coroutine(self, notice: Notice) -> None:
        self.record_and_raise(notice)

    def succeeds(self, call: str, names: str, on_notice: Callable[[Notice], object]) -> bool:
        with mock.patch("random.randrange", return_value=0):
            client = AsyncClient([ENDPOINTS[name] for name in names], token=lambda: "t", on_notice=on_notice)
        try:
            self.network.loop.run_until_complete(CALLS[call](client))
        except DynamoError:
            return False
        finally:
            self.network.loop.run_until_complete(asyncio.sleep(1))
        return True

    def test_table(self) -> None:
        for line in (test_health.TESTDATA / "notices.txt").read_text(encoding="utf-8").splitlines():
            if not line[:1].isalpha():
                continue
            scenario, *want = line.split(" | ")
            call, names, *steps = scenario.split()
            for on_notice in (self.record, self.record_and_raise, self.record_in_coroutine):
                with self.subTest(scenario, on_notice=on_notice.__name__):
                    self.steps, self.notices = steps.copy(), []
                    self.assertEqual(self.succeeds(call, names, on_notice), steps[-1] in ("ok", "slow"))
                    self.assertEqual((self.steps, self.notices), ([], want))
