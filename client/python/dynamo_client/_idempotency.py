import os
import secrets
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ._encoding import Key
from ._errors import DynamoError

# A key hashes to one of this many pools, which have one name each.
KEY_POOLS = 1024
SHARED_POOL = KEY_POOLS


def pool_of(keyspace: str, key: Key) -> int:
    # ascii also takes the surrogate escapes in the keys of a scan.
    return zlib.crc32(ascii((keyspace, key)).encode()) % KEY_POOLS


def random_key() -> str:
    return secrets.token_hex(12)


def is_exact_context(context: str) -> bool:
    """Reports whether a context was issued for exact merges.

    Such a context is unique and identifies the retries of its write, also if the caller repeats the
    call. A random key would hide those.
    """
    return context.startswith("Ag")  # version 2 in base64


def is_condition_context(context: str) -> bool:
    """Reports whether a context was issued under lww, where it is a condition."""
    return context.startswith("Aw")  # version 3 in base64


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
    all keys shared the names, each would store every name, and a range for every operation. So an
    operation takes the name in its key's pool. If that is in use, it takes a shared one, as a batch does.
    """

    def __init__(self) -> None:
        # By process ID and pool. With its parent's names, a fork's operations would count as retries.
        self._idle: dict[tuple[int, int], list[OperationName]] = {}

    def take(self, pool: int) -> OperationName:
        """Returns a name that no other operation is using."""
        place = (os.getpid(), pool)
        idle = self._idle.get(place)
        if idle is None:
            idle = self._idle.setdefault(place, [OperationName(pool, random_key())])
        try:
            return idle.pop()  # atomic, so threads need no lock
        except IndexError:
            return OperationName(pool, random_key()) if pool == SHARED_POOL else self.take(SHARED_POOL)

    def release(self, name: OperationName) -> None:
        """Allows the reuse of a name. None of its operations may be undecided."""
        self._idle.setdefault((os.getpid(), name.pool), []).append(name)

    @contextmanager
    def use(self, pool: int = SHARED_POOL) -> Iterator[str]:
        """Yields a key that has never been used."""
        name = self.take(pool)
        try:
            yield name.next_key()
        except BaseException as error:
            is_refused = isinstance(error, DynamoError) and not error.maybe_stored
            if not is_refused:
                name = OperationName(name.pool, random_key())
            raise
        finally:
            self.release(name)
