"""HTTP/1.1 messages.

http.client cannot serve asyncio, and rejects the more than 100 headers that metadata can need.
"""

import re
from collections.abc import Awaitable, Callable, Mapping

MAX_HEAD_BYTES = 1 << 20
MAX_BODY_BYTES = 512 << 20


class ProtocolError(OSError):
    """A response is malformed, incomplete or too large."""


def encode_request(method: str, target: str, headers: Mapping[str, str | None], body: bytes | None) -> bytes:
    """Omits the headers that are None."""
    lines = [f"{method} {target} HTTP/1.1"]
    for name, text in headers.items():
        if text is None:
            continue
        if not re.fullmatch(r"[-\w!#$%&'*+.^`|~]+", name, re.ASCII):
            raise ValueError(f"{name!r} is not a valid header name")
        if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", text):
            raise ValueError(f"header {name} contains a control character")
        lines.append(f"{name}: {text}")
    if method != "GET":
        lines.append(f"content-length: {len(body or b'')}")
    return "\r\n".join([*lines, "", ""]).encode() + (body or b"")


class Reader:
    """Buffers a source of bytes, which returns none at its end."""

    def __init__(self, source: Callable[[], Awaitable[bytes]]) -> None:
        self._source = source
        self.buffer = bytearray()

    async def read(self, limit: int) -> bytes:
        """Returns up to limit bytes, or none at the end."""
        if not self.buffer:
            self.buffer += await self._source()
        return self._take(limit)

    async def read_line(self, limit: int) -> bytes:
        """Returns a line without its LF or CRLF."""
        searched = 0
        while (end := self.buffer.find(b"\n", searched)) < 0 and len(self.buffer) <= limit:
            searched = len(self.buffer)
            if not (data := await self._source()):
                raise ProtocolError("the connection was closed")
            self.buffer += data
        if not 0 <= end <= limit:
            raise ProtocolError("a line of the response is too long")
        return self._take(end + 1)[:-1].removesuffix(b"\r")

    def _take(self, size: int) -> bytes:
        data = bytes(self.buffer[:size])
        del self.buffer[:size]
        return data


class Response:
    """Decodes one response. Call read_head first."""

    def __init__(self, source: Callable[[], Awaitable[bytes]]) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}  # names in lower case, values as Latin-1
        self._reader = Reader(source)
        self._head_bytes_left = MAX_HEAD_BYTES
        self._keep_alive = False
        self._more_chunks = False
        self._in_chunk = False
        # The unread bytes of the body or the chunk. None if the body ends with the connection.
        self._remaining: int | None = None

    async def read_head(self) -> None:
        while self.status < 200:  # skips interim responses
            start = re.fullmatch(r"HTTP/1\.([01]) ([1-5][0-9][0-9])( .*)?", await self._read_head_line())
            if not start:
                raise ProtocolError("the response is not HTTP/1")
            self.status, self.headers = int(start[2]), await self._read_fields()
            self._keep_alive = start[1] == "1" and "close" not in self.headers.get("connection", "").lower()
        if self.status in (204, 304):
            self._remaining = 0
        elif encoding := self.headers.get("transfer-encoding"):
            if encoding.lower() != "chunked":
                raise ProtocolError(f"unsupported transfer-encoding {encoding!r}")
            self._remaining, self._more_chunks = 0, True
        elif (length := self.headers.get("content-length")) is not None:
            if not re.fullmatch(r"[0-9]{1,18}", length):
                raise ProtocolError(f"invalid content-length {length!r}")
            self._remaining = int(length)

    async def read_some(self) -> bytes:
        """Returns the next bytes of the body, or none at its end."""
        if self._remaining is None:
            return await self._reader.read(MAX_BODY_BYTES)
        if self._remaining == 0 and self._more_chunks:
            self._remaining = await self._start_chunk()
        if self._remaining == 0:
            return b""
        if not (data := await self._reader.read(self._remaining)):
            raise ProtocolError("the connection was closed before the end of the response")
        self._remaining -= len(data)
        return data

    async def read_body(self) -> bytes:
        body = bytearray()
        while data := await self.read_some():
            body += data
            if len(body) > MAX_BODY_BYTES:
                raise ProtocolError(f"the response is larger than {MAX_BODY_BYTES} bytes")
        return bytes(body)

    def allows_reuse(self) -> bool:
        """Reports whether the connection is ready for another request."""
        complete = self._remaining == 0 and not self._more_chunks
        return self._keep_alive and complete and not self._reader.buffer

    async def _start_chunk(self) -> int:
        if self._in_chunk and await self._reader.read_line(1):
            raise ProtocolError("a chunk is longer than its size")
        self._in_chunk = True
        line = re.fullmatch(rb"([0-9a-fA-F]{1,15})[ \t]*(;.*)?", await self._reader.read_line(MAX_HEAD_BYTES))
        if not line:
            raise ProtocolError("invalid chunk size")
        if (size := int(line[1], 16)) == 0:
            await self._read_fields()  # trailers
            self._more_chunks = False
        return size

    async def _read_fields(self) -> dict[str, str]:
        fields: dict[str, str] = {}
        while line := await self._read_head_line():
            name, _, text = line.partition(":")
            name, text = name.lower(), text.strip(" \t")
            if name == "content-length" and fields.get(name, text) != text:
                raise ProtocolError("the response has two lengths")
            fields[name] = text
        return fields

    async def _read_head_line(self) -> str:
        line = await self._reader.read_line(self._head_bytes_left)
        self._head_bytes_left -= len(line) + 1
        return line.decode("latin-1")
