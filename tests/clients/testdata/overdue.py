"""Runs the cases of overdue_test.go, one on each line of the input, with Python's asyncio client."""

import asyncio
import json
import re
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "client/python/tests"))

from test_health import ENDPOINTS, VirtualTimeTest

from dynamo_client import AsyncClient, DynamoError

CALLS, INTERVAL, FAULTY_WRITE, LATE_AFTER = 40, 0.1, 8, 0.7
COMMON = "x-dynamo-node: n1\r\nx-dynamo-context: AQ\r\nx-dynamo-needs-condition: true"


def reply(status, fields, body):
    return f"HTTP/1.1 {status} x\r\n{COMMON}\r\n{fields}\r\ncontent-length: {len(body)}\r\n\r\n{body}"


def refusal(status, code):
    problem = json.dumps({"code": code, "detail": "", "maybe_stored": code == "timeout"})
    return reply(status, "content-type: application/problem+json", problem)


class Case(VirtualTimeTest):
    def is_hit(self, is_write, host, key, condition):
        self.writes += is_write
        is_first = is_write and self.writes == FAULTY_WRITE
        if is_first:
            self.faulty = {"host": host, "key": key, "end": self.clock.now + self.load["FaultMs"] / 1000}
        if self.load["Fault"] == "node":
            return host == self.faulty["host"]
        if self.load["Fault"] == "disk":
            return host == self.faulty["host"] and (is_write or condition)
        if self.load["Fault"] in ("connection", "response"):
            return is_first
        is_lasting = condition and self.clock.now < self.faulty["end"]
        return is_lasting and (self.load["HitsAll"] or key == self.faulty["key"])

    def respond(self, connection, message):
        head, _, body = message.decode().partition("\r\n\r\n")
        fields, is_write = dict(re.findall(r"\n(\S+): (\S+)", head)), head.startswith("PUT")
        key, condition = fields.get("idempotency-key"), fields.get("if-match")
        if condition and self.load.get("Script"):
            hit = self.load["Script"].pop(0)
        else:
            hit = self.load if self.is_hit(is_write, fields["host"], key, condition) else {"Fault": ""}
        fault = hit["Fault"]
        ms = self.load["RoundTripMs"] * (1 + is_write + bool(condition)) + (hit["DelayMs"] if fault else 0)

        def serve():
            answer = (
                refusal(*fault.split("=")) if "=" in fault else self.apply(is_write, key, condition, body)
            )
            if fault != "response":
                connection.data_received(answer.encode())

        if fault not in ("node", "disk", "connection"):
            self.loop.call_later(ms / 1000, serve)

    def apply(self, is_write, key, condition, body):
        is_replay = key in self.receipts
        if not is_replay and condition not in (None, f'"{len(self.receipts)}"'):
            return refusal(412, "precondition_failed")
        if is_write and not is_replay:
            self.value = body
            self.receipts.add(key)
        fields = f'etag: "{len(self.receipts)}"\r\nidempotent-replayed: {json.dumps(is_replay)}'
        return reply(200, fields, self.value)

    async def call(self, client, i):
        await asyncio.sleep(i * INTERVAL)
        started, every = self.clock.now, self.load["KeyedEvery"]
        update = client.update(
            "ks",
            "k",
            lambda current: f"{current.text()} {i}",
            return_value=self.load["ReturnsValue"],
            idempotency_key=f"job-{i}" if every and i % every == 0 else None,
        )
        try:
            result = await asyncio.wait_for(update, self.load["LimitMs"] / 1000 or None)
        except (DynamoError, asyncio.TimeoutError):
            result = None
        return result, self.clock.now - started

    async def run_load(self, load):
        self.load, self.value, self.writes, self.receipts = load, " " * load["Bytes"], 0, set()
        self.faulty = {"host": None, "end": 0}
        client = AsyncClient(ENDPOINTS[:1] if load["IsOneAddress"] else ENDPOINTS)
        calls = await asyncio.gather(*(self.call(client, i) for i in range(CALLS)))
        await asyncio.sleep(5)  # abandoned attempts arrive
        stored = list(map(int, self.value.split()))
        return {
            "failed": sum(not result for result, _ in calls),
            "marked": sum(bool(result and result.inexact) for result, _ in calls),
            "late": sum(seconds > LATE_AFTER for _, seconds in calls),
            "lost": sum(bool(result) and i not in stored for i, (result, _) in enumerate(calls)),
            "twice": len(stored) - len(set(stored)),
        }


def run(line):
    case = Case()
    case.setUp()
    outcome = case.loop.run_until_complete(case.run_load(json.loads(line)))
    case.doCleanups()
    return outcome


print(json.dumps([run(line) for line in sys.stdin]))
