"""The requests of a batch. tests/clients checks their effects on real nodes."""

import json
import unittest
from unittest import mock

from dynamo_client import BatchApply, BatchDelete, BatchGet, BatchPut, Client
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
