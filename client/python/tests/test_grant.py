"""Signed tokens."""

import hmac
import json
import unittest
from base64 import urlsafe_b64decode
from datetime import timedelta
from unittest import mock

from dynamo_client import Grant, sign_token

KEY = "0123456789abcdef0123456789abcdef"


class GrantTest(unittest.TestCase):
    def test_first_key_of_a_file_signs(self):
        grants = [
            {"keyspace": "docs", "key": "plän", "role": "write"},
            {"keyspace": "all", "prefix": "", "role": "read"},
        ]
        with mock.patch("time.time", return_value=1000.5):
            token = sign_token(
                f"\ufeff\r\n{KEY}\r\n{KEY.upper()}\n".encode(),
                issuer="app",
                subject="ann",
                ttl=timedelta(minutes=1),
                grants=[Grant(**fields) for fields in grants],
            )
        header, payload, signature = (urlsafe_b64decode(part + "==") for part in token.split("."))
        self.assertEqual(json.loads(header)["alg"], "HS256")
        self.assertEqual(
            json.loads(payload), {"iss": "app", "sub": "ann", "iat": 1000, "exp": 1061, "dynamo": grants}
        )
        self.assertEqual(signature, hmac.digest(KEY.encode(), token.rpartition(".")[0].encode(), "sha256"))

    def test_refusals(self):
        for fields in ({}, {"key": ""}, {"key": "a", "prefix": "a"}, {"key": "a", "role": "admin"}):
            self.assertRaises(ValueError, Grant, "docs", **{"role": "read", **fields})
        for change in ({"key": KEY[1:]}, {"subject": ""}, {"subject": "\udcff"}, {"ttl": 0}):
            self.assertRaises(
                ValueError, sign_token, **{"key": KEY, "issuer": "app", "subject": "ann", "ttl": 60, **change}
            )
