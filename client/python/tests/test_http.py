"""The decoder of HTTP responses."""

import random
import unittest
from contextlib import suppress

from dynamo_client._blocking import _run
from dynamo_client._http import ProtocolError, Response, encode_request

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: 5\r\n\r\nhello"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n2;a=b\r\nhe\r\n3\r\nllo\r\n0\r\nTrailer: x\r\n\r\n"


def decode(chunks):
    """Returns the body, and whether the connection can be used again."""
    chunks = iter(chunks)

    async def source():
        return next(chunks, b"")

    response = Response(source)
    _run(response.read_head())
    return _run(response.read_body()), response.allows_reuse()


class ResponseTest(unittest.TestCase):
    def test_framing(self):
        for message, want in {
            SIZED: (b"hello", True),
            CHUNKED: (b"hello", True),
            b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED: (b"hello", True),
            b"HTTP/1.1 204\r\n\r\n": (b"", True),
            OK + b"\r\nhello": (b"hello", False),
            OK + b"Connection: Close\r\nContent-Length: 0\r\n\r\n": (b"", False),
            SIZED.replace(b"1.1", b"1.0"): (b"hello", False),
        }.items():
            self.assertEqual(decode([message]), want, message)
            self.assertEqual(decode(bytes([byte]) for byte in message), want, message)
        self.assertEqual(decode([SIZED + b"more"]), (b"hello", False))

    def test_every_truncation_is_an_error(self):
        for message in (SIZED, CHUNKED):
            for size in range(len(message)):
                self.assertRaises(ProtocolError, decode, [message[:size]])

    def test_malformed(self):
        for message in (
            b"SSH-2.0\r\n\r\n",
            OK + b"Content-Length: -1\r\n\r\n",
            OK + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab",
            OK + b"Transfer-Encoding: gzip\r\n\r\n",
            CHUNKED.replace(b"3\r\n", b"2\r\n"),
        ):
            self.assertRaises(ProtocolError, decode, [message])

    def test_endless_head(self):
        for chunk in (b"x" * 4096, b"a: " + b"x" * 4096 + b"\r\n"):
            chunks = (OK if i == 0 else chunk for i in range(10**9))
            self.assertRaisesRegex(ProtocolError, "too long", decode, chunks)

    def test_mutations_raise_only_protocol_errors(self):
        source = random.Random(1)
        for _ in range(3000):
            message = bytearray(source.choice((SIZED, CHUNKED)))
            for _ in range(source.randrange(1, 4)):
                at = source.randrange(len(message))
                message[at : at + source.randrange(3)] = source.choice(
                    (b"", b"\n", b"0", source.randbytes(1))
                )
            with suppress(ProtocolError):
                self.assertLess(len(decode([bytes(message)])[0]), len(message))

    def test_invalid_request_headers(self):
        for headers in ({"a": "b\r\nc: d"}, {"a b": "c"}, {"é": "c"}, {"a\n": "c"}):
            self.assertRaises(ValueError, encode_request, "GET", "/", headers, None)
