"""Responses with many metadata headers.

http.client rejects a response with more than 100 headers, but a value can have more metadata entries.
That limit is global to the process, so this module parses the metadata headers separately.
"""

from http.client import HTTPResponse
from io import BufferedReader
from typing import cast

from ._value import META_PREFIX

# Metadata has at most 2 KiB, and each name has at least one byte.
MAX_META_HEADERS = 2048


class _MetadataFilter:
    """Reads header lines, and collects those with metadata instead of returning them."""

    def __init__(self, source: BufferedReader) -> None:
        self.source = source
        self.headers: list[tuple[str, str]] = []

    def readline(self, limit: int) -> bytes:
        while True:
            line = self.source.readline(limit)
            name, _, text = line.decode("latin-1").partition(":")
            is_metadata = name.lower().startswith(META_PREFIX) and text.endswith("\n")
            if not is_metadata or len(self.headers) == MAX_META_HEADERS:
                return line
            self.headers.append((name, text.strip(" \t\r\n")))

    def close(self) -> None:
        self.source.close()


class Response(HTTPResponse):
    def begin(self) -> None:
        lines = _MetadataFilter(self.fp)
        self.fp = cast(BufferedReader, lines)
        try:
            super().begin()
        finally:
            if not self.isclosed():
                self.fp = lines.source
        for name, text in lines.headers:
            self.headers[name] = text
