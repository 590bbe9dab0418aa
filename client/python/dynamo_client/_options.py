"""The options of writes."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Literal, NamedTuple, TypedDict

from ._value import NO_MARKS, Marks

Quorum = int | Literal["one", "quorum", "all", "local"]


class ValueOptions(TypedDict, total=False):
    r: Quorum | None
    """The replicas that must answer a read; by default the keyspace's R."""
    w: Quorum | None
    """The replicas that must store a write; by default the keyspace's W."""
    sloppy: bool | None
    """With False, only primaries count toward the quorums."""
    content_type: str | None
    """That of the value, or of the operation."""
    ttl: float | timedelta | None
    """The value's lifetime in seconds, or 0 for no expiry. By default, a put gets the keyspace's ttl."""
    meta: Mapping[str, str] | None
    """Is stored with the value. Without it, a put stores none, and an update or an operation keeps it."""
    return_value: bool
    """Requests the key's new value in the result."""


class UpdateOptions(ValueOptions, total=False):
    idempotency_key: str | None
    """Makes all updates of the key that have it count as one, in any keyspace. Use the ID of a job, for
    example. The call then needs a majority of the key's primaries.

    If an earlier call has stored its value, this one succeeds with replayed, and stores nothing. The function
    still runs, on the later value, but its result and its error are discarded. The other fields of the result
    may then be None.
    """
    first_attempt: datetime | float | None
    """Belongs to idempotency_key; see WriteOptions."""


class WriteOptions(ValueOptions, total=False):
    context: str | None
    """The context of the read or write that this write is based on."""
    if_match: str | None
    """Fails with precondition_failed unless the key has this ETag, or with "*" any value."""
    if_absent: bool
    """Fails with precondition_failed if the key has a value."""
    idempotency_key: str | None
    """Identifies the retries of a write. A write that the client may repeat gets one automatically."""
    first_attempt: datetime | float | None
    """When the write was first sent, or any earlier time, as a datetime or a result of time.time(). A job
    queue or an outbox stores it with the idempotency_key. A repetition that nodes can no longer recognize
    then fails with retry_too_late instead of counting twice.

    The TTL of a put counts from this time, unless it has a condition on an existing value. So does that of an
    update that creates its key. Other TTLs count from now, but an operation on a missing key expires at once
    if its TTL has passed since this time.
    """


class OperationOptions(WriteOptions, total=False):
    if_exists: bool
    """Fails with precondition_failed if the key has no value, so that a late operation does not bring back a
    deleted key. Unlike if_match="*", it needs no vote.
    """


class PutOptions(WriteOptions, total=False):
    replace: bool
    """Replaces the value or its siblings. With exact merges, concurrent replacements do not add up. If no
    majority has ordered them, the result is inexact; with sloppy=False, the call fails instead. It cannot be
    combined with a context or a condition. idempotency_key then covers only the retries within one call: a
    second call reads again, and can replace newer writes.
    """


class InternalOptions(NamedTuple):
    """The parts of a write that only the client itself sets. See Request."""

    keep: str | None = None  # the value of X-Dynamo-Keep
    if_gone: str | None = None  # the value of X-Dynamo-If-Gone
    inherited: Marks = NO_MARKS
    has_alternative: bool = False
    is_replacement: bool = False  # sets X-Dynamo-Replace
