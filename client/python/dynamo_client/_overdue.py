"""The queue goes on beside a conditional put that gets no response. client/overdue.go explains the rules."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Coroutine
from threading import RLock
from typing import TYPE_CHECKING, Any

from ._network import Network, Task, forever
from ._value import Value, WriteResult

if TYPE_CHECKING:
    from ._shared_turn import SharedTurn

# A put is overdue after the margin, plus the time of this many reads or of this many puts, whichever is
# longer.
_OVERDUE_READS = 16
_OVERDUE_PUTS = 3
_OVERDUE_MARGIN_SECONDS = 0.2

# Reports whether a second conditional put is safe, and the key's vote works.
Probe = Callable[[], Awaitable[bool]]


class PutTimer:
    """Knows how long the puts of a client's updates take."""

    _put_seconds = 0.0

    def overdue_after(self, read_seconds: float) -> float:
        return _OVERDUE_MARGIN_SECONDS + max(_OVERDUE_READS * read_seconds, _OVERDUE_PUTS * self._put_seconds)

    def record(self, took: float, read_seconds: float) -> None:
        # The limit keeps one long stall from hiding the next.
        self._put_seconds = min(took, self.overdue_after(read_seconds))


class Overlap:
    """What the put of a turn knows about those that run beside it. lock is that of their queue."""

    def __init__(
        self, lock: RLock, network: Network, overdue_after: float, base: Value, earlier: SharedTurn | None
    ) -> None:
        self._lock, self._network, self._now = lock, network, network.now
        # That of a missing key is left out, because it holds again after a delete.
        self._condition = base.etag if base.found else None
        self.overdue_after = overdue_after  # is infinite if the queue waits for the put however long it takes
        self.earlier = earlier  # the overdue turn beside which this one has read base
        self.is_outdated = False  # a later put has won
        self._sent_at = math.inf
        self._is_plain = self._has_won = self._has_used_condition = False
        self._passers = 0  # counts the later puts that may be stored
        self._is_passer = False  # this one counts for earlier
        self._on_use: Callable[[], None] = lambda: None  # ends a later put that has the same condition
        self._probe: Task[None] | None = None
        self._probed = network.semaphore(0)  # is released when the probe or the put has ended
        self._is_stuck = False  # the vote has decided the probe

    def seconds_until_overdue(self) -> float:
        now = self._now()
        return min(self._sent_at, now) + self.overdue_after - now

    async def may_be_passed(self, probe: Probe) -> bool:
        """Decides about the overdue put. It has one probe for all waiting calls; only the front may ask."""

        async def run_probe() -> None:
            try:
                self._is_stuck = await probe()
            finally:
                self._probed.release()

        with self._lock:
            if self._is_plain or (self.earlier and not self.earlier.is_done):
                return False
        self._probe = self._probe or self._network.start(run_probe())
        await self._probed.acquire(forever)
        self._probed.release()  # for the next call that asks
        return self._is_stuck and not self._is_plain

    def end(self) -> None:
        self._probed.release()
        if self._probe:
            self._probe.cancel()

    async def run(self, put: Callable[[], Coroutine[Any, Any, WriteResult]]) -> WriteResult | None:
        """Makes the put. Returns None if it has stored nothing because of the earlier one."""
        self._sent_at = self._now()
        if not self.earlier:
            return await put()
        earlier, ended = self.earlier.overlap, self._network.semaphore(0)
        is_rival = self._condition is not None and self._condition == earlier._condition
        with self._lock:
            if earlier._is_plain or (is_rival and earlier._has_used_condition):
                return None
            earlier._passers += 1
            self._is_passer = True
            if is_rival:
                earlier._on_use = ended.release
        outcomes: list[WriteResult | BaseException] = []

        async def send() -> None:
            try:
                outcomes.append(await put())
            except BaseException as error:
                outcomes.append(error)
            ended.release()

        task = self._network.start(send())  # a thread could not leave its own request
        try:
            await ended.acquire(forever)
        finally:
            task.cancel()
        if is_rival and earlier._has_used_condition:
            return None
        if isinstance(outcomes[0], BaseException):
            raise outcomes[0]
        return outcomes[0]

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

    def won(self, result: WriteResult, is_earlier_call: bool) -> None:
        """With is_earlier_call, such a call may have stored the value, which says nothing about earlier."""
        with self._lock:
            self._has_won = True
            if not (self._is_plain or is_earlier_call or result.inexact == "condition"):
                self._has_used_condition = True
                self._on_use()
            if self.earlier and not is_earlier_call:
                self.earlier.overlap.is_outdated = True
                self.earlier = None

    def withdraw(self) -> None:
        """Records that the put has stored nothing."""
        with self._lock:
            if self._is_passer and self.earlier:
                self.earlier.overlap._passers -= 1
            self._is_passer = False
