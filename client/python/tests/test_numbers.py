"""An update whose function calls json() keeps the digits of unchanged numbers."""

import json
import unittest
from collections.abc import Callable
from unittest import mock

from dynamo_client import Client, Value
from dynamo_client._endpoint import Request
from dynamo_client._transport import Transport
from dynamo_client._value import Reply


def expand(text: str) -> str:
    """Python reads both A and B as 0.1."""
    return text.replace("A", "0.10000000000000000001").replace("B", "0.10000000000000000002")


def update(stored: str, change: Callable[[Value], str]) -> str:
    written: list[bytes] = []

    async def send(_: Transport, request: Request) -> Reply:
        if request.method == "GET":
            return Reply(200, {"x-dynamo-context": "Ag"}, stored.encode())
        written.append(request.body)
        return Reply(204, {}, b"")

    with mock.patch.object(Transport, "send", send):
        Client("http://127.0.0.1:1").update("ks", "k", change)
    return written[0].decode()


class NumbersTest(unittest.TestCase):
    def test_unchanged_numbers_keep_their_digits(self) -> None:
        for original, want in [
            ('{"name":"tea","price":A}', '{"name":"green tea","price":A}'),
            ('{"price":A}', '{"price":0.49}'),
            ('[4.90,1E3,1e-400,"x"]', '[4.90,1E3,1e-400,"y"]'),
            ('{"a":A,"b":B,"c":0.1}', '{"c":0.1,"b":B,"a":A,"new":0.1}'),
            ('{"a":A}', '{"b":A}'),
            ('[{"n":"a","v":A},{"n":"b","v":B}]', '[{"n":"b","v":B}]'),
            ("[A,5,B]", "[5,B]"),
            ('[{"id":1,"r":1,"v":A},{"id":2,"r":2,"v":B}]', '[{"id":2,"r":1,"v":B},{"id":1,"r":2,"v":A}]'),
            ('{"open":[{"n":"a","v":A},{"n":"b","v":B}]}', '{"open":[],"done":[{"n":"b","v":B,"by":"ann"}]}'),
            (r'{"\u0061":A,"t":"\\\":B,"}', r'{"a":A,"t":"\\\":0.1,"}'),
        ]:
            with self.subTest(original):
                rounded = json.dumps(json.loads(expand(want)), separators=(",", ":"))
                self.assertEqual(update(expand(original), lambda c, r=rounded: c.json() and r), expand(want))

    def test_other_results_stay(self) -> None:
        stored, own = expand("[A]"), expand("[B]")
        self.assertEqual(update(stored, lambda _: "[0.1]"), "[0.1]")
        self.assertEqual(update(stored, lambda current: current.json() and own), own)
        self.assertEqual(update(stored, lambda current: f"v: {current.json()}"), "v: [0.1]")
