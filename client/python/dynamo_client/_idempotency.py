import os
import secrets
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ._encoding import Key, to_bytes
from ._errors import DynamoError

# Each key uses one of this many sets of names, and batches have their own.
KEY_POOLS = 1024
BATCH_POOL = KEY_POOLS


def pool_of(keyspace: str, key: Key) -> int:
    return zlib.crc32(to_bytes(keyspace) + b"/" + to_bytes(key)) % KEY_POOLS


def random_key() -> str:
    return secrets.token_hex(12)


def is_exact_context(context: str) -> bool:
    """Reports whether a context was issued for exact merges.

    Such a context is unique and identifies the retries of its write, also if the caller repeats the
    call. A random key would hide those.
    """
    return context.startswith("Ag")  # version 2 in base64


@dataclass
class OperationName:
    """The NAME of some idempotency keys, with the last NUMBER that it has issued."""

    pool: int
    name: str
    number: int = 0

    def next_key(self) -> str:
        self.number += 1
        return f"{self.name}/{self.number}"


class OperationKeys:
    """Issues the idempotency keys of operations, in the form NAME/NUMBER with a random NAME.

    Nodes recognize a retry by any key. But resolvers such as pn-counter keep an entry for each name
    permanently, so a new name for each operation would grow the value without limit. They also need
    the operations of a name to be sequential, so a name is reused only after its operation has ended.

    A key stores the names of its operations with their ranges of numbers, and each write copies them. If
    all keys shared the names, each would collect every name, and a range for every operation. So a name
    stays in one pool.
    """

    def __init__(self) -> None:
        # By process ID and pool. With its parent's names, a fork's operations would count as retries.
        self._idle: dict[tuple[int, int], list[OperationName]] = {}

    def take(self, pool: int) -> OperationName:
        """Returns a name that no other operation is using."""
        try:
            return self._idle.get((os.getpid(), pool), []).pop()  # atomic, so threads need no lock
        except IndexError:
            return OperationName(pool, random_key())

    def release(self, name: OperationName) -> None:
        """Allows the reuse of a name. None of its operations may be undecided."""
        self._idle.setdefault((os.getpid(), name.pool), []).append(name)

    @contextmanager
    def use(self, pool: int = 0) -> Iterator[str]:
        """Yields a key that has never been used."""
        name = self.take(pool)
        try:
            yield name.next_key()
        except DynamoError as error:
            if not error.maybe_stored:
                self.release(name)
            raise
        self.release(name)
