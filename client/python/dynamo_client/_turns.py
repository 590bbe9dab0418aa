"""When an update that has lost its turn starts again. client/turns.go explains the rules."""

import asyncio
import math
import os
import random
from collections.abc import Callable, Hashable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from weakref import WeakValueDictionary

from ._encoding import Key
from ._network import Network, Semaphore
from ._shared_turn import SharedTurn

# An update makes its last attempt after this many lost turns, or when it has competed for this time.
_MAX_LOST_TURNS = 64
_MAX_CONTEST_SECONDS = 20.0
# A pause lasts at most as long as this many attempts, and at most this time.
_MAX_PAUSE_ATTEMPTS = 8
_MAX_PAUSE_SECONDS = 1.0
# A queue shares turns once it is this old. Until then, each call gets the ETag of its own write.
_SHARE_AFTER_SECONDS = 1.0
# A shared turn takes further changes for at most this time.
_MAX_OPEN_SECONDS = 0.5
# New updates join the queue while this many writes of their key are in progress.
_MAX_RIVALS = 128


@dataclass
class _Queue:
    front: Semaphore
    """Held by the update that is the first in the queue."""
    made_at: float
    won_at: float
    """When the condition of a member has last held, or the queue was made."""
    has_given_up: bool = False
    """Whether a member has used up its turns since then."""
    is_losing: bool = False
    """Whether a member has lost again since then."""
    changing: set["Contest"] = field(default_factory=set)
    """The members whose function is running."""
    waiting: set["Contest"] = field(default_factory=set)
    """The members that wait for the front."""
    shared: SharedTurn | None = None
    """The latest shared turn. Only the first in the queue uses this field."""


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def _queue_name(keyspace: str, key: Key) -> Hashable:
    # An update cannot wait for a shared turn of another process or event loop.
    return os.getpid(), _running_loop(), keyspace, key if isinstance(key, str) else bytes(key)


class Turns:
    """Has a queue for each key in which an update of a client has lost its turn."""

    def __init__(self, network: Network) -> None:
        self.network = network
        # A queue ends with its last member. Threads that race for a new one may get two, which does no harm.
        self._queues: WeakValueDictionary[Hashable, _Queue] = WeakValueDictionary()
        self._rivals: WeakValueDictionary[Hashable, set[Contest]] = WeakValueDictionary()

    def rivals(self, keyspace: str, key: Key) -> set["Contest"]:
        """Returns the updates of a key whose conditional writes are in progress."""
        return self._rivals.setdefault(_queue_name(keyspace, key), set())

    def existing_queue(self, keyspace: str, key: Key) -> _Queue | None:
        return self._queues.get(_queue_name(keyspace, key)) if self._queues else None

    def queue(self, keyspace: str, key: Key) -> _Queue:
        name = _queue_name(keyspace, key)
        now = self.network.now()
        return self._queues.setdefault(name, _Queue(self.network.semaphore(1), now, now))


class Contest:
    """The part of one update in the competition for its key."""

    def __init__(self, turns: Turns, keyspace: str, key: Key) -> None:
        self._turns = turns
        self._network = turns.network
        self._keyspace = keyspace
        self._key = key
        self._losses = 0
        self._queue: _Queue | None = None
        self._is_in_front = False
        self._has_passed_front = False  # it has left the front for a shared turn, and has not queued again
        self._began = math.inf  # when the wait in the queue has ended

    @property
    def has_lost(self) -> bool:
        return self._losses > 0

    def is_over(self, is_keyed: bool) -> bool:
        """Reports whether the next attempt is the last. An update with an idempotency key uses all turns."""
        has_given_up = self._queue is not None and self._queue.has_given_up
        return self._has_used_all_turns() or (has_given_up and not is_keyed)

    def _has_used_all_turns(self) -> bool:
        return self._losses >= _MAX_LOST_TURNS or self._network.now() - self._began >= _MAX_CONTEST_SECONDS

    async def lost(self, took: float) -> None:
        """Waits until the update should start again. took is the duration of the lost attempt."""
        self._losses += 1
        if self._queue:
            self._queue.is_losing = True
            await self._regain_front()
            if self._turn_in_progress():
                return  # the update that has opened it has paused for all
            limit = min(took * min(self._losses, _MAX_PAUSE_ATTEMPTS), _MAX_PAUSE_SECONDS)
            await self._network.sleep(random.uniform(0, limit))
            return
        self._queue = self._turns.queue(self._keyspace, self._key)
        await self._await_front(self._queue)
        self._began = self._network.now()

    async def _await_front(self, queue: _Queue, moved_at: float = -math.inf) -> None:
        # The update waits only for as long as the queue moves. In an outage, its members must not fail one
        # after the other, and the function of the first may itself be waiting for a later one.
        def patience() -> float:
            return max(queue.won_at, moved_at) + _MAX_CONTEST_SECONDS - self._network.now()

        queue.waiting.add(self)
        try:
            self._is_in_front = await queue.front.acquire(patience)
        finally:
            queue.waiting.remove(self)

    async def _regain_front(self) -> None:
        if self._queue and self._has_passed_front:
            self._has_passed_front = False
            # The wait starts afresh, so that members that never win also share their last attempt.
            await self._await_front(self._queue, self._network.now())

    def _turn_in_progress(self) -> SharedTurn | None:
        turn = self._queue.shared if self._queue and self._is_in_front else None
        return turn if turn and not turn.is_done() else None

    @property
    def should_yield(self) -> bool:
        """Whether a new update should join the queue without a write.

        It must not while the function of a member is running, which may be waiting for it.
        """
        if self._queue:
            return False
        queue = self._turns.existing_queue(self._keyspace, self._key)
        is_crowded = len(self._turns.rivals(self._keyspace, self._key)) >= _MAX_RIVALS
        if queue is None:
            return is_crowded
        return (is_crowded or queue.is_losing) and not queue.changing

    def changing(self) -> AbstractContextManager[None]:
        """Surrounds a run of the update's function."""
        return self._among(self._queue.changing if self._queue else set())

    def competing(self) -> AbstractContextManager[None]:
        """Surrounds a conditional write."""
        return self._among(self._turns.rivals(self._keyspace, self._key))

    @contextmanager
    def _among(self, members: set["Contest"]) -> Iterator[None]:
        members.add(self)
        try:
            yield
        finally:
            members.remove(self)

    @property
    def should_open_turn(self) -> bool:
        """Whether the update is the first in a queue that is slow, and others wait behind it."""
        if not self._queue or not self._is_in_front or not self._queue.waiting:
            return False
        return self._network.now() - self._queue.made_at >= _SHARE_AFTER_SECONDS

    @property
    def open_seconds(self) -> float:
        """How long a new shared turn stays open. A long turn is likely to lose, so losses shorten it."""
        return _MAX_OPEN_SECONDS / self._losses

    def pass_front(self, turn: SharedTurn) -> None:
        """Lets the next update join a shared turn."""
        assert self._queue
        self._queue.shared = turn
        if not self._queue.waiting:
            turn.flush()
        self._is_in_front = False
        self._has_passed_front = True
        self._queue.front.release()

    async def turn_to_join(self, may_join: Callable[[SharedTurn], bool]) -> SharedTurn | None:
        """Returns the shared turn for the next attempt, if any.

        It waits for the end of one that the update may not join, because their writes would compete.
        """
        await self._regain_front()
        turn = self._turn_in_progress()
        if not turn or may_join(turn):
            return turn
        turn.flush()
        await turn.wait()
        return None

    def stored(self, has_dropped_condition: bool) -> None:
        """Records the update's success. A write without its condition is not a win."""
        if not self._queue:
            return
        if not has_dropped_condition:
            self._queue.won_at = self._network.now()
            self._queue.has_given_up = False
            self._queue.is_losing = False
        elif self._has_used_all_turns():
            self._queue.has_given_up = True

    def leave(self) -> None:
        """Must be called when the update ends."""
        if self._queue and self._is_in_front:
            self._queue.front.release()
        self._queue = None  # a traceback may keep this object
