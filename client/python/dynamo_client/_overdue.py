"""The queue goes on beside a conditional put that gets no response. client/overdue.go explains the rules."""

from __future__ import annotations

import math
from collections.abc import Callable
from threading import RLock
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._shared_turn import SharedTurn

# A put is overdue after the margin, plus the time of this many reads or of this many puts, whichever is
# longer.
_OVERDUE_READS = 16
_OVERDUE_PUTS = 3
_OVERDUE_MARGIN_SECONDS = 0.2


class PutTimer:
    """Knows how long the puts of a client's updates take."""

    _put_seconds = 0.0

    def patience(self, read_seconds: float) -> float:
        return _OVERDUE_MARGIN_SECONDS + max(_OVERDUE_READS * read_seconds, _OVERDUE_PUTS * self._put_seconds)

    def record(self, took: float, read_seconds: float) -> None:
        # The limit keeps one long stall from hiding the next.
        self._put_seconds = min(took, self.patience(read_seconds))


class Overlap:
    """What the put of a turn knows about those that run beside it. lock is that of their queue."""

    def __init__(
        self, lock: RLock, now: Callable[[], float], patience: float, earlier: SharedTurn | None
    ) -> None:
        self._lock, self._now = lock, now
        self.patience = patience  # is infinite if the queue waits for the put however long it takes
        self.earlier = earlier  # the overdue turn beside which this one has read the key
        self.is_outdated = False  # a later put has won
        self._sent_at = math.inf
        self._is_plain = self._has_won = False
        self._passers = 0  # counts the later puts that may be stored
        self._is_passer = False  # this one counts for earlier

    def seconds_until_overdue(self) -> float:
        return self.patience - max(self._now() - self._sent_at, 0)

    def may_be_passed(self) -> bool:
        with self._lock:
            return not self._is_plain and (not self.earlier or self.earlier.is_done)

    def begin(self) -> bool:
        """Reports whether the put may be sent, and if so records that."""
        with self._lock:
            self._sent_at = self._now()
            if self.earlier and not self.earlier.overlap._is_plain:
                self.earlier.overlap._passers += 1
                self._is_passer = True
            return self._is_passer or not self.earlier

    async def may_drop_condition(self, is_undecided: bool) -> bool:
        """Reports whether the plain form may follow, and if so records that. It may wait for earlier."""
        if self._is_plain:
            return True
        if not is_undecided:
            self.withdraw()
        if self.earlier:
            await self.earlier.wait()
            if self.earlier.overlap._has_won:
                return False
        with self._lock:
            self._is_plain = self._passers == 0
            return self._is_plain

    def won(self, is_earlier_call: bool) -> None:
        """With is_earlier_call, such a call may have stored the value, which says nothing about earlier."""
        with self._lock:
            self._has_won = True
            if self.earlier and not is_earlier_call:
                self.earlier.overlap.is_outdated = True
                self.earlier = None

    def withdraw(self) -> None:
        """Records that the put has stored nothing."""
        with self._lock:
            if self._is_passer and self.earlier:
                self.earlier.overlap._passers -= 1
            self._is_passer = False
