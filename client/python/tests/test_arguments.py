"""Arguments of a wrong type, and those that a method would ignore."""

import asyncio
import json
import unittest
import uuid
import warnings
from collections import UserString
from datetime import timedelta
from decimal import Decimal
from pathlib import PurePosixPath
from unittest import mock

from dynamo_client import AsyncClient, BatchGet, BatchPut, Client
from dynamo_client._encoding import key_to_bytes
from dynamo_client._transport import Transport
from dynamo_client._value import Reply

ENDPOINT = "http://127.0.0.1:1"


class ArgumentsTest(unittest.TestCase):
    def setUp(self):
        self.client, self.requests = Client(ENDPOINT), []
        patcher = mock.patch.object(Transport, "send", self.send)
        patcher.start()
        self.addCleanup(patcher.stop)

    async def send(self, request):
        self.requests.append(request.target())
        return Reply(200, {"x-dynamo-expires": "Tue, 01 Jan 2030 00:00:00 GMT"}, b'{"keys":[],"next":null}')

    def test_error_names_the_argument(self):
        client, identifier = self.client, uuid.uuid4()
        for name, call in [
            ("key", lambda: client.get("ks", 7)),
            ("key", lambda: client.put("ks", identifier, "v")),
            ("key", lambda: client.update("ks", 7, repr)),
            ("key", lambda: client.apply("ks", 7, {})),
            ("key", lambda: client.batch("ks", [BatchGet(7)])),
            ("each of keys", lambda: next(client.watch("ks", keys=[7]))),
            ("keyspace", lambda: client.get(None, "k")),
            ("after", lambda: next(client.scan("ks", after=7))),
            ("value", lambda: client.put("ks", "k", {"a": 1})),
            ("ttl", lambda: client.put("ks", "k", "v", ttl="15m")),
            ("ttl", lambda: client.batch("ks", [BatchPut("k", "v", ttl="15m")])),
            ("idempotency_key", lambda: client.apply("ks", "k", {}, idempotency_key=identifier)),
            ("idempotency_key", lambda: client.update("ks", "k", repr, idempotency_key=identifier)),
            ("idempotency_key", lambda: client.batch("ks", [], idempotency_key=identifier)),
            ("idempotency_key", lambda: client.batch("ks", [BatchPut("k", "v", idempotency_key=7)])),
            ("context", lambda: client.delete("ks", "k", context=object())),
            ("meta", lambda: client.put("ks", "k", "v", meta=["a"])),
            ("tls", lambda: Client("https://127.0.0.1:1", tls="ca.pem")),
            ("timeout", lambda: Client(ENDPOINT, timeout="5s")),
            ("retry_timeout", lambda: Client(ENDPOINT, retry_timeout=timedelta(seconds=5))),
            ("token", lambda: Client(ENDPOINT, token=7)),
            ("endpoints", lambda: Client(f"{ENDPOINT},{ENDPOINT}")),
        ]:
            with self.subTest(name), self.assertRaisesRegex((TypeError, ValueError), f"^{name} must"):
                call()
        self.assertEqual(self.requests, [])

    def test_unusual_arguments_work_without_a_warning(self):
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            for ttl in "60", Decimal(60), timedelta(minutes=1):
                self.client.put("ks", bytearray(b"k"), memoryview(b"v"), ttl=ttl)
            self.client.create("ks", "k", "v", if_absent=True)
            Client(f"{ENDPOINT}/a,b", timeout=None, tls=False, token=b"secret")
        self.assertEqual(len(self.requests), 4)

    def test_objects_that_act_as_text_or_bytes_are_accepted(self):
        Client(ENDPOINT, token=UserString("secret"))
        self.assertEqual(key_to_bytes(PurePosixPath("a/b")), b"a/b")

    def test_replaced_option_gets_a_warning(self):
        for name, call in [
            ("if_match", lambda: self.client.create("ks", "k", "v", if_match='"1"')),
            ("if_absent", lambda: self.client.compare_and_set("ks", "k", '"1"', "v", if_absent=True)),
            ("content_type", lambda: self.client.patch("ks", "k", {}, content_type="text/plain")),
            ("tls", lambda: Client(ENDPOINT, tls="ca.pem")),
        ]:
            with self.subTest(name), self.assertWarnsRegex(UserWarning, name):
                call()

    def test_scan_asks_for_more_after_a_full_page(self):
        for page_size, limits in [(None, ["", "1000", "1000", ""]), (100, ["100"] * 4)]:
            sizes, self.requests = [100, 1000, 7, 0], []

            async def send(_, request, sizes=sizes):
                self.requests.append(request.target())
                page = {"keys": [{"key": "k"}] * sizes.pop(0), "next": "k" if sizes else None}
                return Reply(200, {}, json.dumps(page).encode())

            with mock.patch.object(Transport, "send", send):
                list(self.client.scan("ks", page_size=page_size))
            self.assertEqual(
                [target.partition("limit=")[2].split("&")[0] for target in self.requests], limits
            )

    def test_scan_starts_after_any_key(self):
        async def scan(after):
            return [entry async for entry in AsyncClient(ENDPOINT).scan("ks", after=after)]

        for after, cursor in [
            ("a", "a"),
            ("\udcff", "%FF"),
            ("base64:/w==", "base64%3AYmFzZTY0Oi93PT0%3D"),
            (b"base64:/w==", "base64%3AYmFzZTY0Oi93PT0%3D"),
        ]:
            list(self.client.scan("ks", after=after))
            asyncio.run(scan(after))
            self.assertEqual([target.split("after=")[1] for target in self.requests[-2:]], [cursor] * 2)
