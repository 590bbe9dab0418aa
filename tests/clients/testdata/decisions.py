"""Runs the cases of decisions_test.go, one on each line of the input, with Python's asyncio client."""

import asyncio
import json
import re
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "client/python/tests"))

from test_health import CALLS, ENDPOINTS, VirtualTimeTest

from dynamo_client import AsyncClient, BatchApply, DynamoError


def head(status, content_type):
    fields = f"x-dynamo-node: n1\r\nx-dynamo-context: Ag\r\ncontent-type: {content_type}\r\n"
    return f"HTTP/1.1 {status} x\r\n{fields}etag: 1\r\n"


def reply(status, content_type, *documents):
    body = "\n".join(map(json.dumps, documents))
    return f"{head(status, content_type)}content-length: {len(body)}\r\n\r\n{body}"


def refusal(status, code="refused"):
    return reply(status, "application/problem+json", {"code": code, "detail": "", "maybe_stored": False})


class Case(VirtualTimeTest):
    def respond(self, connection, message):
        host = re.search(rb"host: (\S+)", message)[1]
        step = "1:200"
        if message.startswith(b"GET /readyz"):
            self.probes += 1
            step = "1:stop" if host in self.stopped_hosts else step
        elif message.startswith(b"GET") and self.name not in ("get", "watch"):
            step = "1:" + (self.reads.pop(0) if len(self.reads) > 1 else self.reads[0])
        else:
            self.attempts += 1
            step = self.steps.pop(0) if self.steps else step
        milliseconds, response = step.split(":")
        delay = int(milliseconds) / 1000
        if response == "lost":
            self.loop.call_later(delay, connection.eof_received)
        elif response == "stop":
            self.loop.call_later(delay, self.stopped_hosts.add, host)
        else:
            self.loop.call_later(delay, connection.data_received, self.encode(response, message).encode())

    def encode(self, response, request):
        if self.name == "watch":
            pulse = ": pulse\n\n" if response != "quiet" and b"pulse=1" in request else ""
            ready = "event: ready\ndata: {}\n\n" if response == "200" else ""
            return f"{head(200, 'text/event-stream')}\r\n{pulse}{ready}"
        if response == "gone" and b"x-dynamo-retry-age" not in request:
            return refusal(409, "stale_context")
        if self.name == "lww-update":
            answer = reply(200, "text/plain") if response == "200" else refusal(*response.split("="))
            return answer.replace("Ag", "AQ\r\nx-dynamo-needs-condition: true")
        if response in ("gone", "200"):
            return reply(200, "text/plain", {"status": 204}, {"status": 204})
        return refusal(*response.split("="))

    def change(self, _):
        self.rerun_after = self.attempts
        return ""

    async def decide(self, line):
        call, *self.steps = line.split()
        call, _, reads = call.partition("/")
        self.reads, mark = (reads or "200").split(","), None
        self.name, _, count = call.partition("*")
        self.probes, self.rerun_after, self.stopped_hosts = 0, 0, set()
        calls = CALLS | {
            "update": lambda client: client.update("ks", "k", self.change),
            "lww-update": lambda client: client.update("ks", "k", self.change),
            "keyed-update": lambda client: client.update("ks", "k", self.change, idempotency_key="job"),
            "replace": lambda client: client.put("ks", "k", "", replace=True),
            "batch": lambda client: client.batch("ks", [BatchApply("k", {})] * 2),
            "watch": lambda client: anext(client.watch("ks")),
        }
        client, started, outcome = AsyncClient(ENDPOINTS), self.clock.now, "ok"
        try:
            results = await asyncio.gather(*(calls[self.name](client) for _ in range(int(count or 1))))
            mark = getattr(results[0], "inexact", None)
        except DynamoError as error:
            outcome = "undecided" if error.maybe_stored else str(error.status)
        milliseconds = round(1000 * (self.clock.now - started))
        counts = {"attempts": self.attempts, "probes": self.probes, "rerunAfter": self.rerun_after}
        await asyncio.sleep(0.001)  # cancelled tasks end
        return {"outcome": outcome, "mark": mark, "ms": milliseconds, **counts}


def decide(line):
    case = Case()
    case.setUp()
    decision = case.loop.run_until_complete(case.decide(line))
    case.doCleanups()
    return decision


print(json.dumps([decide(line) for line in sys.stdin]))
