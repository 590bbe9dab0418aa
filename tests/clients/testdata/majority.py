"""Runs the cases of majority_test.go, one on each line of the input, with Python's asyncio client."""

import asyncio
import json
import re
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "client/python/tests"))

from test_health import ENDPOINTS, VirtualTimeTest

from dynamo_client import AsyncClient, DynamoError

SERVED = ["x-dynamo-node: n1", "x-dynamo-context: AQ", "x-dynamo-needs-condition: true", 'etag: "1"']


def reply(status, fields, body):
    return "\r\n".join([f"HTTP/1.1 {status} x", *fields, f"content-length: {len(body)}", "", body])


def response(answer, is_read, is_strict):
    if "=" not in answer or not is_read or not is_strict:
        return reply(
            200, [*SERVED, "x-dynamo-inexact: partial"] if is_read and not is_strict else SERVED, "0"
        )
    status, code = answer.split("=")
    if not code:
        return reply(status, [], "")
    fields = ["x-dynamo-node: n1", "content-type: application/problem+json"]
    return reply(status, fields, json.dumps({"code": code, "detail": ""}))


class Case(VirtualTimeTest):
    def respond(self, connection, message):
        head = message.decode().partition("\r\n\r\n")[0]
        fields, case = dict(re.findall(r"\n(\S+): (\S+)", head)), self.case
        i = ENDPOINTS.index(f"http://{fields['host']}")
        has_changed = (
            i == len(case["Answers"]) - 1 and 0 < case["ChangeAtMs"] / 1000 <= self.clock.now - self.began
        )
        answer = case["Later"] if has_changed else case["Answers"][i]

        def serve():
            if head.startswith("PUT"):
                self.put = "conditional" if "if-match" in fields else "plain"
            connection.data_received(
                response(answer, head.startswith("GET"), "sloppy=false" in head).encode()
            )

        if answer != "silent":
            self.loop.call_later(2.001 if answer == "slow" else 0.001, serve)

    async def change(self, _):
        await asyncio.sleep(self.case["WorkMs"] / 1000)
        return "1"

    async def run_case(self, case):
        self.case, self.began = case, self.clock.now
        client = AsyncClient(ENDPOINTS[: len(case["Answers"])])
        options = {"sloppy": not case["IsStrict"], "idempotency_key": "job" if case["IsKeyed"] else None}
        for _ in range(case["Calls"]):
            self.put = ""
            update = client.update("ks", "k", self.change, **options)
            try:
                result = await asyncio.wait_for(update, case["LimitMs"] / 1000 or None)
            except (DynamoError, asyncio.TimeoutError):
                result = None
            await asyncio.sleep(1)
        await client.close()
        return {"put": self.put, "mark": result and result.inexact, "hasFailed": not result}


def run(line):
    case = Case()
    case.setUp()
    outcome = case.loop.run_until_complete(case.run_case(json.loads(line)))
    case.doCleanups()
    return outcome


print(json.dumps([run(line) for line in sys.stdin]))
