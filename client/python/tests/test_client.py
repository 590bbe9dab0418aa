"""Cases that are specific to Python. tests/clients has the conformance scenario."""

import multiprocessing
import pickle
import socket
import unittest
from unittest import mock

from dynamo_client import BatchError, BatchPut, Client, DynamoError, UndecidedError
from dynamo_client._endpoint import Endpoint, Request
from dynamo_client._idempotency import OperationKeys
from dynamo_client._value import Reply, key_from_json


class ClientTest(unittest.TestCase):
    def setUp(self):
        self.server = socket.create_server(("127.0.0.1", 0))  # never responds
        self.addCleanup(self.server.close)
        self.client = Client(f"http://127.0.0.1:{self.server.getsockname()[1]}", timeout=0.2, retry_timeout=0)

    def test_timeout_is_undecided(self):
        self.assertRaises(UndecidedError, self.client.apply, "ks", "k", {})

    def test_refused_connection_stores_nothing(self):
        self.server.close()
        with self.assertRaises(DynamoError) as raised:
            self.client.apply("ks", "k", {})
        self.assertFalse(raised.exception.maybe_stored)

    def test_invalid_arguments(self):
        for time in ("Friday", float("nan"), 1.8e12):
            self.assertRaises(ValueError, self.client.apply, "ks", "k", {}, first_attempt=time)
        self.assertRaises(TypeError, self.client.put, "ks", "k", None)
        self.assertRaises(TypeError, self.client.put, "ks", "k", "v", contxt="c")
        self.assertRaisesRegex(TypeError, "count", self.client.put, "ks", "k", "v", meta={"count": 1})

    def test_invalid_batches_and_uploads(self):
        for item in ({"op": "get"}, BatchPut("k", None), BatchPut("k", "v", meta={"count": 1})):
            self.assertRaises(TypeError, self.client.batch, "ks", [item])
        self.assertRaises(ValueError, self.client.batch, "ks", [BatchPut("k", "v", meta={"a": "\udcff"})])
        for upload in ({}, {"rules": "a", "script": "b"}, {"builtin": "cart", "samples": ["1"]}):
            self.assertRaises(TypeError, self.client.upload_resolver, "ks", **upload)

    def test_batch_error_keeps_its_results_in_another_process(self):
        self.server.close()
        with self.assertRaises(BatchError) as raised:
            self.client.batch("ks", [BatchPut("k", "v")])
        self.assertEqual(pickle.loads(pickle.dumps(raised.exception)).results[0].error.code, "unreachable")

    def test_update_rejects_options_of_put(self):
        self.assertRaisesRegex(TypeError, "context", self.client.update, "ks", "k", repr, context="c")

    def test_invalid_endpoints(self):
        for url in ("127.0.0.1:1", "http://host/#/keys", "http://host?a=b", "http://user:password@host:1"):
            self.assertRaises(ValueError, Client, url)

    def test_invalid_endpoint_shows_no_password(self):
        for url in (
            "ci:secret@db:7101",
            "htp://ci:secret@db",
            "http://ci:secret/1@db",
            "http://ci:secret\u2100@db",
        ):
            with self.assertRaises(ValueError) as caught:
                Client(url)
            self.assertNotIn("secret", str(caught.exception))

    def test_buffer_as_operation_with_short_ttl(self):
        self.assertRaises(UndecidedError, self.client.apply, "ks", "k", bytearray(b"{}"), ttl=1e-5)
        with self.server.accept()[0] as connection, connection.makefile("rb") as request:
            self.assertRegex(request.read(), rb"(?s)x-dynamo-ttl: 0\.000010*s\r\n.*\{\}$")

    def test_binary_key_round_trip(self):
        key = key_from_json({"key_base64": "/w=="})
        self.assertEqual(Request("GET", [key], {"prefix": key}).target(), "/v1/%FF?prefix=%FF")

    def test_deferred_count(self):
        replies = [
            Reply(200, {}, b"1"),
            Reply(200, {"x-dynamo-deferred": "2"}, b"1"),
            Reply(200, {}, b'{"keys":[{"key":"k","value_base64":"MQ==","deferred":3}],"next":null}'),
        ]
        with mock.patch.object(Endpoint, "send", side_effect=replies):
            self.assertEqual(self.client.get("ks", "k").deferred, 0)
            self.assertEqual(self.client.get("ks", "k").deferred, 2)
            self.assertEqual([entry.value.deferred for entry in self.client.scan("ks", values=True)], [3])

    def test_unmerged_read_goes_to_next_endpoint(self):
        client = Client([f"http://127.0.0.1:{port}" for port in (1, 2, 3)])
        refusals = [DynamoError(code, "", 503) for code in ("history_unreachable", "not_ready")]
        replies = [*refusals, Reply(200, {}, b"v")]
        with mock.patch.object(Endpoint, "send", autospec=True, side_effect=replies) as send:
            self.assertEqual(client.get("ks", "k").text(), "v")
        self.assertEqual(len({call.args[0].url for call in send.call_args_list}), 3)

    def test_forked_process_has_its_own_names(self):
        fork = multiprocessing.get_context("fork")
        pool, keys = OperationKeys(), fork.Queue()

        def issue():
            with pool.use() as key:
                keys.put(key)

        with pool.use():
            pass  # leaves an idle name
        child = fork.Process(target=issue)
        child.start()
        child.join()
        issue()
        self.assertNotEqual(keys.get(timeout=60), keys.get(timeout=60))
