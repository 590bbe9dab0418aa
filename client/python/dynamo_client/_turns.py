"""When an update that has lost its turn starts again. client/turns.go explains the rules."""

import math
import os
import random
from dataclasses import dataclass
from weakref import WeakValueDictionary

from ._encoding import Key
from ._network import Network, Semaphore

# An update makes its last attempt after this many lost turns, or when it has competed for this time.
_MAX_LOST_TURNS = 64
_MAX_CONTEST_SECONDS = 20.0
# A pause lasts at most as long as this many attempts, and at most this time.
_MAX_PAUSE_ATTEMPTS = 8
_MAX_PAUSE_SECONDS = 1.0


@dataclass
class _Queue:
    front: Semaphore
    """Held by the update that is the first in the queue."""
    won_at: float
    """When the condition of a member has last held, or the queue was made."""
    has_given_up: bool = False
    """Whether a member has used up its turns since then."""


class Turns:
    """Has a queue for each key in which an update of a client has lost its turn."""

    def __init__(self, network: Network) -> None:
        self.network = network
        # A queue ends with its last member. Threads that race for a new one may get two, which does no harm.
        self._queues: WeakValueDictionary[tuple[int, str, str | bytes], _Queue] = WeakValueDictionary()

    def queue(self, keyspace: str, key: Key) -> _Queue:
        name = os.getpid(), keyspace, key if isinstance(key, str) else bytes(key)
        return self._queues.setdefault(name, _Queue(self.network.semaphore(1), self.network.now()))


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
            limit = min(took * min(self._losses, _MAX_PAUSE_ATTEMPTS), _MAX_PAUSE_SECONDS)
            await self._network.sleep(random.uniform(0, limit))
            return
        queue = self._queue = self._turns.queue(self._keyspace, self._key)

        # The update waits only for as long as the queue moves. In an outage, its members must not fail one
        # after the other, and the function of the first may itself be waiting for a later one.
        def patience() -> float:
            return queue.won_at + _MAX_CONTEST_SECONDS - self._network.now()

        self._is_in_front = await queue.front.acquire(patience)
        self._began = self._network.now()

    def stored(self, has_dropped_condition: bool) -> None:
        """Records the update's success. A write without its condition is not a win."""
        if not self._queue:
            return
        if not has_dropped_condition:
            self._queue.won_at = self._network.now()
            self._queue.has_given_up = False
        elif self._has_used_all_turns():
            self._queue.has_given_up = True

    def leave(self) -> None:
        """Must be called when the update ends."""
        if self._queue and self._is_in_front:
            self._queue.front.release()
        self._queue = None  # a traceback may keep this object
