"""Writes whose condition is dropped if it cannot be checked. client/optional.go explains why."""

import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from ._errors import DynamoError, UndecidedError
from ._options import InternalOptions, Quorum, WriteOptions
from ._transport import is_condition_unavailable
from ._value import Marks, Value, WriteResult

# Limits how often an update or a replacement reads its key. Lost turns have their own limit.
MAX_UPDATE_ATTEMPTS = 10

Put = Callable[[WriteOptions, InternalOptions], Awaitable[WriteResult]]


class ConditionUnavailableError(Exception):
    """Makes an update or a replacement read again. Their callers never get it."""


class Rereads:
    """What an update or a replacement knows from its earlier attempts."""

    def __init__(self) -> None:
        self._count = 0
        self._was_unavailable = False  # a node could not check a condition
        # The next read must reach a majority, even if the caller or the keyspace asks for less.
        self.needs_quorum = False
        # Ends the call after the next attempt, whatever the count is.
        self.is_exhausted = False
        # The call has sent the plain form.
        self.has_dropped_condition = False

    @property
    def is_last(self) -> bool:
        """Whether the call will not read the key again."""
        return self.is_exhausted or self._count == MAX_UPDATE_ATTEMPTS - 1

    def next(self, error: DynamoError | ConditionUnavailableError) -> bool:
        """Reports whether the call should read again after an attempt has failed."""
        if isinstance(error, ConditionUnavailableError):
            # An R below a majority would never show that there is none.
            self._was_unavailable = self.needs_quorum = True
        elif self.is_last or not has_key_changed(error):
            return False
        self._count += 1
        return True

    def quorum(self, asked: Quorum | None) -> Quorum | None:
        """Returns the R of the next read."""
        return "quorum" if self.needs_quorum and asked != "all" else asked

    def is_partial(self, read: Value) -> bool:
        """Reports whether a read has lacked a majority. A value's own mark hides the mark partial."""
        if read.quorum == "majority":  # only its R was larger
            return False
        return read.inexact == "partial" or (self._was_unavailable and bool(read.inexact))


class OptionalCondition(NamedTuple):
    """A put in its two forms. They have the same idempotency key."""

    conditional: WriteOptions
    plain: WriteOptions
    internal: InternalOptions
    current: Value
    rereads: Rereads


async def put_with_optional_condition(put: Put, write: OptionalCondition) -> WriteResult:
    """Sends the form that the read calls for.

    It also sends the plain form if the condition fails in the last attempt. With sloppy=False, it sends only
    the conditional one.
    """
    if write.plain.get("sloppy") is False:
        return await put(write.conditional, write.internal)
    return await _try_condition(put, write) or await put_plain_form(put, write)


async def put_under_lww(put: Put, write: OptionalCondition) -> WriteResult:
    """Like put_with_optional_condition, but ends with the plain form whenever that might still succeed."""
    first_attempt = time.time()
    try:
        if result := await _try_condition(put, write):
            return result
    except UndecidedError as undecided:
        try:
            retry = write._replace(plain={**write.plain, "first_attempt": first_attempt})
            return await put_plain_form(put, retry)
        except DynamoError as error:
            if error.maybe_stored:
                raise
            raise undecided from error
    except DynamoError as error:
        # The queue of the key's conditional writes can be full while plain ones succeed.
        if error.code != "overloaded":
            raise
    return await put_plain_form(put, write)


async def _try_condition(put: Put, write: OptionalCondition) -> WriteResult | None:
    """Sends the conditional form. Returns None if the plain form must take its place."""
    if write.rereads.is_partial(write.current):
        return None
    try:
        return await put(write.conditional, write.internal._replace(has_alternative=True))
    except DynamoError as error:
        is_unavailable = is_condition_unavailable(error)
        if write.rereads.is_last and (is_unavailable or error.code == "precondition_failed"):
            return None
        if is_unavailable:
            raise ConditionUnavailableError from error
        raise


async def put_plain_form(put: Put, write: OptionalCondition) -> WriteResult:
    write.rereads.has_dropped_condition = True
    marks = Marks("partial", write.internal.inherited.deferred)
    return await put(write.plain, write.internal._replace(inherited=marks))


def has_key_changed(error: Exception) -> bool:
    """Reports whether a write was refused because of another one, so that it may succeed after a new read."""
    return isinstance(error, DynamoError) and error.code in ("stale_context", "precondition_failed")
