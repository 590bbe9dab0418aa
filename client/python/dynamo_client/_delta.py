"""The deltas of watches. docs/reference/watch.md has the format."""

import zlib
from collections import OrderedDict

from ._errors import DynamoError

# The largest value that a delta may describe.
MAX_TARGET_BYTES = 256 << 20
# A node sends no delta from a smaller value.
MIN_SOURCE_BYTES = 512
# Bounds the values that a connection keeps. A node keeps no more for all of its watchers.
MAX_SOURCE_BYTES = 64 << 20
# About the memory of a source without its key and value.
SOURCE_OVERHEAD_BYTES = 128
# A varint of 64 bits has at most this many bytes.
MAX_VARINT_BYTES = 10


def _bad_delta(reason: str) -> DynamoError:
    return DynamoError("bad_delta", f"failed to apply a delta: {reason}")


def _slice(data: bytes, offset: int, length: int) -> bytes:
    if offset + length > len(data):
        raise _bad_delta("it is incomplete, or was made from another value")
    return data[offset : offset + length]


class _Reader:
    def __init__(self, delta: bytes) -> None:
        self._delta = delta
        self._position = 0

    def at_end(self) -> bool:
        return self._position == len(self._delta)

    def read(self, length: int) -> bytes:
        data = _slice(self._delta, self._position, length)
        self._position += length
        return data

    def read_varint(self) -> int:
        number = 0
        for i in range(MAX_VARINT_BYTES):
            byte = self.read(1)[0]
            number |= (byte & 127) << (7 * i)
            if byte < 128:
                return number
        raise _bad_delta("a number is too long")


def apply_delta(source: bytes, delta: bytes) -> bytes:
    """Returns the value that a delta describes, or raises a DynamoError with the code bad_delta."""
    reader = _Reader(delta)
    size = reader.read_varint()
    if size > MAX_TARGET_BYTES:
        raise _bad_delta(f"the value would have {size} bytes")
    checksum = int.from_bytes(reader.read(4), "big")
    target = bytearray()
    while not reader.at_end():
        length, is_copy = divmod(reader.read_varint(), 2)
        if not 0 < length <= size - len(target):
            raise _bad_delta("a step has an invalid length")
        target += _slice(source, reader.read_varint(), length) if is_copy else reader.read(length)
    if len(target) != size or zlib.crc32(target) != checksum:
        raise _bad_delta("the result has the wrong size or checksum")
    return bytes(target)


class Sources:
    """The latest value of each key of one connection, from which the next event may be a delta.

    The least recently changed value is evicted first.
    """

    def __init__(self) -> None:
        self._values: OrderedDict[str, bytes] = OrderedDict()
        self._bytes = 0

    def apply(self, key: str, delta: bytes) -> bytes:
        return apply_delta(self._values.get(key, b""), delta)

    def put(self, key: str, value: bytes) -> None:
        """Records a change. The value is empty if the key has none, or has siblings."""
        self._remove(key)
        if len(value) >= MIN_SOURCE_BYTES:
            self._values[key] = value
            self._bytes += SOURCE_OVERHEAD_BYTES + len(key) + len(value)
        while self._bytes > MAX_SOURCE_BYTES:
            self._remove(next(iter(self._values)))

    def _remove(self, key: str) -> None:
        if key in self._values:
            self._bytes -= SOURCE_OVERHEAD_BYTES + len(key) + len(self._values.pop(key))
