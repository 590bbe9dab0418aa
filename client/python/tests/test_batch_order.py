"""Runs client/testdata/batchorder.txt, which explains its notation."""

import json
import unittest
from base64 import b64decode
from pathlib import Path
from unittest import mock

from dynamo_client import BatchApply, BatchError, BatchPut, Client, DynamoError
from dynamo_client._transport import Transport

CASES = Path(__file__).resolve().parents[2] / "testdata/batchorder.txt"
ANSWERS = {
    "ok": {"status": 204},
    "expires": {"status": 204, "expires": "2100-01-01T00:00:00Z"},
    "replayed": {"status": 204, "replayed": True},
    "refused": {"status": 422, "code": "refused"},
    "down": {"status": 503, "code": "down"},
    "unsure": {"status": 503, "code": "unsure", "maybe_stored": True},
}


def parse_item(index: int, word: str) -> BatchApply | BatchPut:
    op, name, _ = word.split(":")
    key, _, own = name.partition("/")
    if op == "apply":
        return BatchApply(key, str(index), idempotency_key=own or None)
    return BatchPut(key, str(index), idempotency_key=own or None, ttl=60 if op == "ttl" else None)


class BatchOrderTest(unittest.TestCase):
    async def respond(self, request, _deadline) -> bytes:
        lines = [json.loads(line) for line in request.body.splitlines()]
        if len(lines) > 3:
            raise DynamoError("too_large", "", 413)
        results = []
        for line in lines:
            rest = self.answers[int(b64decode(line["value_base64"]))] if line else ["refused"]
            results.append(json.dumps(ANSWERS[rest.pop(0) if len(rest) > 1 else rest[0]]))
        return "\n".join(results).encode()

    async def wait(self, _part, _retries) -> bool:
        """Allows a few retries, without a pause."""
        self.retries += 1
        return self.retries % 4 != 0

    def test_cases(self) -> None:
        for line in CASES.read_text().splitlines():
            if line and not line.startswith("#"):
                with self.subTest(line):
                    script, want = line.split(" => ")
                    self.assertEqual(self.run_case(*script.split()), want)

    def run_case(self, name: str, *words: str) -> str:
        self.answers = [word.split(":")[2].split(",") for word in words]
        self.retries = 0
        items = [parse_item(index, word) for index, word in enumerate(words)]
        with (
            mock.patch.object(Transport, "call", self.respond),
            mock.patch("dynamo_client._batch._wait", self.wait),
        ):
            try:
                results = Client("http://127.0.0.1:1").batch("ks", items, idempotency_key=name.strip("-"))
            except BatchError as error:
                results = error.results
        return " ".join(r.error.code if r.error else r.inexact or "ok" for r in results)
