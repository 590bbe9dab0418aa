import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from ._errors import DynamoError


def random_key() -> str:
    return secrets.token_hex(12)


def is_exact_context(context: str) -> bool:
    """Reports whether a context was issued for exact merges.

    Such a context is unique and identifies the retries of its write, also if the caller repeats the
    call. A random key would hide those.
    """
    return context.startswith("Ag")  # version 2 in base64


class OperationKeys:
    """Issues the idempotency keys of operations, in the form NAME/NUMBER with a random NAME.

    Nodes recognize a retry by any key. But resolvers such as pn-counter keep an entry for each name
    permanently, so a new name for each operation would grow the value without limit. They also need
    the operations of a name to be sequential, so a name is reused only after its operation has ended.
    """

    def __init__(self) -> None:
        # By process ID: with its parent's names, a forked process's operations would count as retries.
        self._idle: dict[int, list[tuple[str, int]]] = {}

    @contextmanager
    def use(self) -> Iterator[str]:
        """Yields a key that has never been used."""
        idle = self._idle.setdefault(os.getpid(), [])
        try:
            name, number = idle.pop()  # atomic, so threads need no lock
        except IndexError:
            name, number = random_key(), 1
        try:
            yield f"{name}/{number}"
        except DynamoError as error:
            if not error.maybe_stored:
                idle.append((name, number + 1))
            raise
        idle.append((name, number + 1))
