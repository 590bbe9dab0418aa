"""The order of a key's writes across the requests of a batch. client/batchorder.go explains the rules."""

from collections.abc import Sequence
from typing import Protocol


class Write(Protocol):
    """A write of a finished request."""

    is_retried: bool
    """Whether the result comes from a retry."""
    is_overtaken: bool
    """Whether it may have been stored after a later write of its key. KeyOrder sets it."""

    @property
    def key(self) -> bytes: ...

    @property
    def own_idempotency_key(self) -> str | None: ...

    @property
    def has_succeeded(self) -> bool: ...

    @property
    def is_replayed(self) -> bool: ...

    @property
    def is_unavailable(self) -> bool: ...


class KeyOrder:
    """What the finished requests of a batch have done to each key."""

    def __init__(self, is_call_named: bool) -> None:
        """is_call_named is true if the caller has given the call an idempotency key."""
        self._is_call_named = is_call_named
        # The keys of the writes that have failed for a transient reason.
        self._failed: set[bytes] = set()
        # The writes that this call may have been the first to store, and has not marked yet.
        self._stored: dict[bytes, list[Write]] = {}
        # The successful writes that have an idempotency key of their own.
        self._succeeded: set[tuple[bytes, str]] = set()

    def holds_back(self, write: Write) -> bool:
        """Reports whether a write would overtake the repetition of an earlier one."""
        return bool(self._failed) and write.key in self._failed

    def record(self, writes: Sequence[Write]) -> None:
        """Notes a request's writes, and marks those of earlier requests that its replays have overtaken."""
        self._failed.update(write.key for write in writes if write.is_unavailable)
        succeeded = [write for write in writes if write.has_succeeded]
        for write in succeeded:
            # A replay shows an earlier call only if the caller has named the write, and this call has not
            # made it before.
            is_named = self._is_call_named
            if name := write.own_idempotency_key:
                is_named = (write.key, name) not in self._succeeded
                self._succeeded.add((write.key, name))
            if write.is_replayed and is_named:
                for earlier in self._stored.pop(write.key, []):
                    earlier.is_overtaken = True
        for write in succeeded:
            if not write.is_replayed or write.is_retried:
                self._stored.setdefault(write.key, []).append(write)
