"""The requests of a batch. tests/clients checks their effects on real nodes."""

import json
import unittest
from unittest import mock

from dynamo_client import ETAG_NO_VALUE, BatchApply, BatchDelete, BatchError, BatchGet, BatchPut, Client
from dynamo_client._transport import Transport

PUT = BatchPut("k", "v")
ITEMS = [PUT, BatchGet("k"), BatchApply("k", {})]


class BatchTest(unittest.TestCase):
    def setUp(self):
        self.requests = []
        patcher = mock.patch.object(Transport, "call", self.record)
        patcher.start()
        self.addCleanup(patcher.stop)
        self.client = Client("http://127.0.0.1:1")

    async def record(self, request, _deadline):
        """Accepts a batch, and records its header and the keys of its lines."""
        keys = [json.loads(line).get("idempotency_key") or "" for line in request.body.splitlines()]
        self.requests.append(",".join([request.headers.get("idempotency-key", ""), *keys]))
        return b'{"status":204}\n' * len(keys)

    def test_operations_share_a_name_across_batches(self):
        self.client.batch("ks", ITEMS)
        self.client.batch("ks", ITEMS)
        self.assertRegex(" ".join(self.requests), r"^(\w+),,,(\w+)/1 (?!\1)\w+,,,\2/2$")

    def test_options_and_exact_contexts_decide_the_keys(self):
        self.client.batch("ks", ITEMS, idempotency_key="k")
        self.client.batch("ks", ITEMS, no_retry=True)
        self.client.batch("ks", [BatchPut("k", "v", context="AgAA"), PUT])
        self.assertRegex(" ".join(self.requests), r"^k,k/1,,k/3 ,,, ,,\w+/2$")
        self.assertRaises(ValueError, self.client.batch, "ks", ITEMS, idempotency_key="k" * 101)

    def test_split_by_bytes(self):
        large = BatchDelete("k" * (17 << 20))
        self.client.batch("ks", [PUT, large, large], idempotency_key="k")
        self.assertEqual(self.requests, ["k,k/1,k/2", "k:2,k/3"])

    def test_conditions(self):
        """The first attempt is undecided. Only the refusal of a vote also holds for that one."""
        cases = [
            (BatchPut("a", "v", if_match='"1"', context="AgAA"), {"if_match": '"1"'}),
            (BatchPut("b", "v", if_absent=True), {"if_none_match": "*"}),
            (BatchDelete("c", if_match=ETAG_NO_VALUE), {"if_none_match": "*"}),
            (BatchApply("d", {}, if_exists=True), {"if_gone": "refuse"}),
        ]

        async def call(_transport, request, _deadline):
            for line, (_, want) in zip(map(json.loads, request.body.splitlines()), cases, strict=True):
                self.assertEqual({name: line[name] for name in line if name.startswith("if_")}, want)
                self.assertIn("idempotency_key", line)
            if not request.query.get("require_receipts"):
                return b'{"status":503,"code":"quorum_unmet","maybe_stored":true}\n' * len(cases)
            refusal = b'{"status":412,"code":"precondition_failed"%s}\n'
            return refusal % b',"maybe_stored":false' * 3 + refusal % b""

        with mock.patch.object(Transport, "call", call), self.assertRaises(BatchError) as caught:
            self.client.batch("ks", [item for item, _ in cases], idempotency_key="job")
        got = [(result.error.status, result.error.maybe_stored) for result in caught.exception.results]
        self.assertEqual(got, [(412, False)] * 3 + [(412, True)])


class LimitedNode:
    """Answers two gets of each batch with their keys, and the others with 413.

    It always refuses the key "huge" with 413, and the key "busy" twice with 503. requests has the keys of
    each request, followed by "!" if it requires receipts.
    """

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.busy = 2

    async def call(self, request, _deadline) -> bytes:
        lines = [json.loads(line) for line in request.body.splitlines()]
        keys = ",".join(line["key"] for line in lines if line)
        self.requests.append(keys + ("!" if request.query.get("require_receipts") else ""))
        room = 2
        results = []
        for line in lines:
            if not line:
                results.append({"status": 400, "code": "bad_key"})
            elif line["key"] == "busy" and self.busy > 0:
                self.busy -= 1
                results.append({"status": 503, "code": "overloaded"})
            elif line["key"] == "huge" or (line["op"] == "get" and room == 0):
                results.append({"status": 413, "code": "too_large"})
            else:
                room -= line["op"] == "get"
                results.append({"status": 200, "context": line["key"]})
        return "\n".join(map(json.dumps, results)).encode()


class RefusedGetsTest(unittest.TestCase):
    def check(self, words, sent, failed="", waits=0, no_retry=False, retry_timeout=600):
        """words has the keys of gets, and those of puts after a "+"."""
        node = LimitedNode()
        items = [BatchPut(word[1:], "v") if word[0] == "+" else BatchGet(word) for word in words.split()]
        client = Client("http://127.0.0.1:1", retry_timeout=retry_timeout)
        with mock.patch.object(Transport, "call", node.call), mock.patch.object(Transport, "backoff") as wait:
            try:
                results = client.batch("ks", items, no_retry=no_retry)
            except BatchError as error:
                results = error.results
        failed_keys = [item.key for item, r in zip(items, results, strict=True) if r.context != item.key]
        self.assertEqual(" ".join(node.requests), sent)
        self.assertEqual(" ".join(failed_keys), failed)
        self.assertEqual(wait.call_count, waits)

    def test_full_response(self):
        self.check("a b c d e", "a,b,c,d,e c,d,e e", retry_timeout=0)
        self.check("a b c d e", "a,b,c,d,e c,d,e e", no_retry=True)
        self.check("a huge", "a,huge huge", failed="huge")

    def test_writes(self):
        self.check("+c a b c", "c,a,b,c c")
        self.check("a b c +c d", "a,b,c,c,d d", failed="c")
        self.check("a +huge", "a,huge", failed="huge")
        self.check("+busy a b c", "busy,a,b,c busy busy c", waits=2)

    def test_overloaded(self):
        self.check("a busy", "a,busy busy busy", waits=2)
        self.check("+a busy", "a,busy busy busy", waits=2)
        self.check("a busy", "a,busy", failed="busy", retry_timeout=0)
        self.check("busy a b c", "busy,a,b,c c", failed="busy", no_retry=True)
