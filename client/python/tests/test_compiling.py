"""An upload waits while the nodes compile its module."""

import unittest
from unittest import mock

from dynamo_client import Client, DynamoError
from dynamo_client._transport import Transport

COMPILING = "node n2: the module is still being compiled"


def upload_after(error: DynamoError) -> int:
    """Returns the version of an upload whose first two requests fail."""
    with mock.patch.object(Transport, "call", side_effect=[error, error, b'{"version":1}']):
        return Client("http://127.0.0.1:1").upload_resolver("ks", builtin="cart")["version"]


class CompilingTest(unittest.TestCase):
    def test_upload_waits(self) -> None:
        self.assertEqual(upload_after(DynamoError("not_ready", COMPILING, 503)), 1)

    def test_wait_is_limited(self) -> None:
        with mock.patch("dynamo_client._admin._MAX_COMPILE_WAIT", 0):
            self.assertRaises(DynamoError, upload_after, DynamoError("not_ready", COMPILING, 503))

    def test_other_errors_end_the_upload(self) -> None:
        self.assertRaises(DynamoError, upload_after, DynamoError("not_ready", "the node is stopping", 503))
        self.assertRaises(DynamoError, upload_after, DynamoError("not_ready", COMPILING, 503, True))
