"""The requests of an update. client/updateput.go is the same in Go."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple, cast

from ._encoding import Body, Key, to_bytes
from ._endpoint import Query, Request
from ._errors import DynamoError
from ._idempotency import is_exact_context, random_key
from ._network import resolved
from ._notice import Notice
from ._optional import OptionalCondition, Put, at_least_quorum
from ._options import InternalOptions, UpdateOptions, WriteOptions
from ._transport import Transport
from ._value import ConflictError, Marks, Sibling, Value, WriteResult

Merge = Callable[[list[Sibling]], Body | Awaitable[Body]]


class UpdateTarget(NamedTuple):
    """The key of an update, and the client's methods that write it."""

    transport: Transport
    keyspace: str
    key: Key
    put: Callable[[Body, WriteOptions, InternalOptions], Awaitable[WriteResult]]
    delete: Callable[[WriteOptions], Awaitable[WriteResult]]

    def read_request(self, query: Query) -> Request:
        return Request("GET", ["kv", self.keyspace, self.key], query)

    def put_of(self, value: bytes) -> Put:
        return partial(self.put, value)

    def notify_retry(self, cause: DynamoError) -> None:
        self.transport.notify(Notice("retry", self.keyspace, self.key, cause=cause))


def forms(options: UpdateOptions, base: Value, inherited: Marks) -> OptionalCondition:
    """Returns the put that follows a read of base."""
    identity = {"context": base.context, "idempotency_key": random_key(), "first_attempt": None}
    plain = cast(WriteOptions, {**options, **identity})
    plain["content_type"] = options.get("content_type") or base.content_type
    if options.get("meta") is None:
        plain["meta"] = base.meta
    conditional: WriteOptions = {**plain, "if_match": base.etag}
    internal = InternalOptions(keep=_keep(options, base), inherited=inherited)
    if options.get("idempotency_key"):
        conditional = with_callers_key(options, conditional)
    elif is_exact_context(base.context or ""):
        internal = internal._replace(if_gone="refuse")
    return OptionalCondition(conditional, plain, internal, base)


def _keep(options: UpdateOptions, current: Value) -> str | None:
    """Lists the attributes that the node must take from the current value.

    The request also carries them as they were read, for a node that cannot reach that value.
    """
    names = []
    if current.found and options.get("ttl") is None:
        names.append(f"ttl={int(current.expires.timestamp())}" if current.expires else "ttl")
    if current.found and options.get("meta") is None:
        names.append("meta")
    return ", ".join(names) or None


def with_callers_key(options: UpdateOptions, write: WriteOptions) -> WriteOptions:
    """Adapts the options of a conditional write. client/updateonce.go explains why."""
    return {
        **write,
        "context": None,
        "idempotency_key": options.get("idempotency_key"),
        "first_attempt": options.get("first_attempt"),
        # Without a context, the node reads the attributes that the put keeps.
        "r": at_least_quorum(write.get("r")),
        "sloppy": False,  # gets a vote whatever N and W are
    }


async def merge_siblings(value: Value, merge: Merge | None) -> Value:
    if not value.siblings:
        return value
    if merge is None:
        raise ConflictError(value)
    newest = max(value.siblings, key=lambda sibling: (not sibling.deleted, sibling.time))
    data = to_bytes(await resolved(merge(value.siblings)))
    return replace(value, _data=data, siblings=[], content_type=newest.content_type, meta=newest.meta)
