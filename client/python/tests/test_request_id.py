"""The errors of batches and administrative calls have the ID of the request that has failed."""

import pickle
import unittest
from unittest import mock

from dynamo_client import BatchError, BatchGet, BatchPut, Client, DynamoError
from dynamo_client._transport import Transport
from dynamo_client._value import Reply

ITEMS = [BatchPut("a", "v"), BatchGet("b")]
NOT_FOUND = b'{"code":"not_found","detail":""}'


def responding(status, body):
    reply = Reply(status, {"x-request-id": "r1"}, body)
    return mock.patch.object(Transport, "_try_endpoints", return_value=reply)


class RequestIDTest(unittest.TestCase):
    def test_batch(self):
        for name, status, body in [
            ("failed items", 200, b'{"status":400,"code":"bad_key"}\n' * len(ITEMS)),
            ("an invalid response", 200, b""),
            ("a refused request", 404, NOT_FOUND),
        ]:
            with self.subTest(name), responding(status, body):
                with self.assertRaises(BatchError) as caught:
                    Client("http://127.0.0.1:1").batch("ks", ITEMS)
                for error in caught.exception, pickle.loads(pickle.dumps(caught.exception)):
                    ids = [result.error.request_id for result in error.results]
                    self.assertEqual([error.request_id, *ids], ["r1"] * 3)

    def test_administrative_call_that_finds_nothing(self):
        with responding(404, NOT_FOUND), self.assertRaises(DynamoError) as caught:
            Client("http://127.0.0.1:1").delete_keyspace("ks")
        self.assertEqual(caught.exception.request_id, "r1")
