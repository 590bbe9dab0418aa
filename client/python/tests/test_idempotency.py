import unittest
from unittest import mock

from dynamo_client import Client
from dynamo_client._idempotency import OperationKeys
from dynamo_client._transport import Transport


class IdempotencyTest(unittest.TestCase):
    def test_operations_of_a_key_have_consecutive_numbers(self):
        client = Client("http://127.0.0.1:1")
        with mock.patch.object(Transport, "send") as send, mock.patch("dynamo_client._calls.decode_result"):
            for key in ("not UTF-8: \udcff", b"bytes") * 2:
                client.apply("ks", key, {})
        sent = [c.args[0].headers["idempotency-key"] for c in send.call_args_list]
        self.assertRegex(" ".join(sent), r"^(\w+)/1 (?!\1)(\w+)/1 \1/2 \2/2$")

    def test_bursts_on_different_keys_share_their_names(self):
        pools, burst = 10, 50
        keys, names = OperationKeys(), set()
        for pool in range(pools):
            for name in [keys.take(pool) for _ in range(burst)]:
                names.add(name.name)
                keys.release(name)
        self.assertEqual(len(names), pools + burst - 1)

    def test_interrupted_operation_retires_its_name(self):
        keys = OperationKeys()
        with self.assertRaises(KeyboardInterrupt), keys.use(1) as interrupted:
            raise KeyboardInterrupt
        name = keys.take(1)
        self.assertEqual(name.pool, 1)
        self.assertNotIn(name.name, interrupted)
