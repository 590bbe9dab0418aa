import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from queue import LifoQueue

from ._errors import DynamoError

# A key remembers 256 names, and cannot recognize a retry after it has forgotten the name.
MAX_NAMES = 64


class NamePool:
    """Issues idempotency keys of the form NAME/NUMBER. Each name has at most one operation in flight."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        free: LifoQueue[tuple[str, int]] = LifoQueue()
        for _ in range(MAX_NAMES):
            free.put((secrets.token_hex(10), 1))
        self._free = free
        self._pid = os.getpid()

    @contextmanager
    def acquire(self) -> Iterator[str]:
        """Waits for a free name, and yields its next idempotency key."""
        if self._pid != os.getpid():
            self._reset()  # with its parent's names, a forked process's operations would count as retries
        free = self._free
        name, number = free.get()
        decided = False
        try:
            yield f"{name}/{number}"
            decided = True
        except DynamoError as error:
            decided = not error.maybe_stored
            raise
        finally:
            free.put((name, number + 1) if decided else (secrets.token_hex(10), 1))
