import unittest
from unittest import mock

from dynamo_client import Client
from dynamo_client._transport import Transport


class IdempotencyTest(unittest.TestCase):
    def test_operations_of_a_key_have_consecutive_numbers(self):
        client = Client("http://127.0.0.1:1")
        with mock.patch.object(Transport, "send") as send, mock.patch("dynamo_client._calls.decode_result"):
            for key in ("a", "b", "a", b"b"):
                client.apply("ks", key, {})
        sent = [c.args[0].headers["idempotency-key"] for c in send.call_args_list]
        self.assertRegex(" ".join(sent), r"^(\w+)/1 (?!\1)(\w+)/1 \1/2 \2/2$")
