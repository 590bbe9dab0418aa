"""One put for several updates under lww. client/sharedturn.go explains the rules."""

import threading
from collections.abc import Awaitable, Callable
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from ._errors import DynamoError, UndecidedError
from ._network import Network, Task, resolved
from ._optional import OptionalCondition, put_under_lww
from ._options import InternalOptions, UpdateOptions, WriteOptions
from ._value import Value, WriteResult

# A wait for a task needs a limit. It is repeated until the task is done.
_WAIT_SECONDS = 60.0

PutValue = Callable[[bytes, WriteOptions, InternalOptions], Awaitable[WriteResult]]


class TurnMissedError(Exception):
    """Makes an update start again, because a shared turn has not stored its change. Callers never get it."""


class Share(NamedTuple):
    """The part of one update in a shared turn."""

    value: bytes | None
    """None if the update's function has failed."""
    position: int
    """Counts the turn's changes up to this one."""


class SharedTurn:
    """Threads or tasks may use it concurrently."""

    _task: Task[WriteResult]

    def __init__(
        self, network: Network, forms: OptionalCondition, options: UpdateOptions, open_seconds: float
    ) -> None:
        self._network = network
        self._forms = forms._replace(rereads=copy(forms.rereads))
        self._options = options
        self._closes_at = network.now() + open_seconds
        self._flushed = network.semaphore(0)
        # Guards the fields below. Once _is_closed is set, only _members changes.
        self._lock = threading.Lock()
        self._is_closed = False
        self._value = b""  # the result of the latest function that has succeeded
        self._changes = 0
        self._members = 0

    def start(self, put: PutValue) -> None:
        """Must be called after the first add, and before other updates see the turn."""
        self._task = self._network.start(self._send(put))

    async def _send(self, put: PutValue) -> WriteResult:
        await self._flushed.acquire(lambda: self._closes_at - self._network.now())
        if not self._close():
            raise TurnMissedError
        return await put_under_lww(partial(put, self._value), self._forms)

    def _close(self) -> bool:
        """Reports whether the turn was still open. If a member closes it, the put is not sent."""
        with self._lock:
            was_open = not self._is_closed
            self._is_closed = True
        return was_open

    def flush(self) -> None:
        """Sends the put now, if the turn is still open."""
        self._flushed.release()

    @property
    def has_dropped_condition(self) -> bool:
        return self._forms.rereads.has_dropped_condition

    def current(self) -> Value:
        """Returns the value for the next function."""
        write = self._forms.plain
        meta = dict(write.get("meta") or {})
        return replace(self._forms.current, _data=self._value, content_type=write["content_type"], meta=meta)

    def accepts(self, options: UpdateOptions, change_seconds: float) -> bool:
        """Reports whether an update fits into the turn, and its function is likely to end in time."""
        has_time = self._network.now() + change_seconds < self._closes_at
        return not self._is_closed and has_time and options == self._options

    def add(self, value: bytes | None, is_last: bool) -> Share:
        """Makes an update a member, which must then call result_for. With is_last, it will not try again."""
        with self._lock:
            if self._is_closed:
                raise TurnMissedError
            self._members += 1
            self._forms.rereads.is_exhausted |= is_last
            if value is not None:
                self._value = value
                self._changes += 1
            return Share(value, self._changes)

    def is_done(self) -> bool:
        return self._task.done()

    async def wait(self) -> None:
        """Returns when the turn has ended."""
        while not self._task.done():
            await self._task.wait(_WAIT_SECONDS)

    async def result_for(self, share: Share) -> WriteResult:
        """Waits for the put on behalf of a member."""
        try:
            await self.wait()
        except BaseException:
            self._withdraw(share)
            raise
        return await self._own_result(share, self._task.result)

    def _withdraw(self, share: Share) -> None:
        if share.value is not None and self._close():
            self.flush()
        with self._lock:
            self._members -= 1
            if self._members == 0:
                self._task.cancel()

    async def _own_result(self, share: Share, outcome: Callable[[], Any]) -> WriteResult:
        """Adapts the outcome of the put, so that it covers no later change of the turn."""
        try:
            result: WriteResult = await resolved(outcome())
        except UndecidedError as error:
            cause = error.__cause__ if isinstance(error.__cause__, DynamoError) else error
            again = partial(self._own_result, share, error.retry)
            raise UndecidedError(cause, lambda: self._network.call(again())) from cause
        if share.position == self._changes:
            return result
        read = self._forms.current
        value = result.value
        if value is not None:
            meta = dict(value.meta)
            value = replace(value, _data=share.value, context=read.context, etag=read.etag, meta=meta)
        return replace(result, context=read.context, etag=read.etag, value=value)
