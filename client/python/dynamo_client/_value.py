"""Values and their decoding from responses."""

import json
from base64 import b64decode
from dataclasses import dataclass, field, replace
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Any, NamedTuple

from ._errors import DynamoError
from ._numbers import with_original_numbers

META_PREFIX = "x-dynamo-meta-"

ETAG_NO_VALUE = '"no-value"'
"""The ETag of a key without a value. As the condition of a write, it requires that the key still has none.

Nodes send no ETag for such a key, and None would make the write unconditional.
"""


class Marks(NamedTuple):
    """The reasons why a value may be wrong."""

    inexact: str | None = None
    deferred: int = 0


NO_MARKS = Marks()


@dataclass(frozen=True)
class Sibling:
    """One of several concurrent values."""

    data: bytes
    content_type: str
    time: datetime
    deleted: bool
    expires: datetime | None
    meta: dict[str, str]
    inexact: str | None = None
    """Is "bundle" if the sibling is an inexact merge of several writes."""


@dataclass(frozen=True)
class Value:
    """The state of a key. data, text() and json() raise if it has siblings or no value."""

    _data: bytes | None
    context: str | None
    """Pass it to the next write, also if the key was not found."""
    siblings: list[Sibling]
    """Empty unless there is a conflict that no resolver merged."""
    content_type: str | None
    etag: str | None
    """ETAG_NO_VALUE if the key was not found."""
    expires: datetime | None
    meta: dict[str, str]
    inexact: str | None
    """The reason why the value may be wrong. Later releases may add reasons."""
    resolver_error: str | None
    resolver_message: str | None
    deferred: int = 0
    """The number of siblings that are left out until unreachable nodes return."""
    quorum: str | None = None
    """The header X-Dynamo-Quorum of a get."""
    _was_parsed = False

    @property
    def found(self) -> bool:
        return self._data is not None or bool(self.siblings)

    @property
    def data(self) -> bytes:
        if self.siblings:
            raise ConflictError(self)
        if self._data is None:
            raise DynamoError("not_found", "the key has no value", 404)
        return self._data

    def text(self) -> str:
        return self.data.decode()

    def json(self) -> Any:
        value = json.loads(self.data)
        object.__setattr__(self, "_was_parsed", True)
        return value


def with_numbers_of(current: Value, result: bytes) -> bytes:
    """Undoes the rounding of current.json() in the result of an update's function."""
    return with_original_numbers(current.data, result) if current._was_parsed else result


class ConflictError(DynamoError):
    """The key has siblings where one value is needed."""

    def __init__(self, value: Value) -> None:
        reason = value.resolver_message or value.resolver_error or "merge them or upload a resolver"
        super().__init__("siblings", f"the key has {len(value.siblings)} siblings: {reason}", 300)
        self.value = value


@dataclass(frozen=True)
class WriteResult:
    """The response to a write. value is set only with return_value."""

    context: str | None
    """For the next write. After an operation, put accepts it only with return_value."""
    inexact: str | None
    """The reason why the write may not have its exact effect. It is stored, so do not repeat it."""
    expires: datetime | None
    value: Value | None
    """None also if the value is unreachable, or for a replay whose first result is gone."""
    etag: str | None = None
    """Identifies the state that the write has left, for the next compare_and_set."""
    replayed: bool = False
    """True if an earlier attempt had stored the write."""
    deferred: int = field(default=0, kw_only=True)
    """The number of siblings that reads leave out until unreachable nodes return, possibly this write."""


class _KeyAndValue(NamedTuple):
    key: str
    value: Value | None


class Entry(_KeyAndValue):
    """One key of a scan, which unpacks to key and value. value is set only with values=True."""

    inexact: str | None = None
    """The reason why the entry's page may lack keys."""


class Reply(NamedTuple):
    status: int
    headers: dict[str, str]  # names in lower case
    body: bytes
    authorization: str | None = None  # that of the request, which tells the users of a token function apart


def _parse_time(text: str) -> datetime:
    return datetime.strptime(text, "%Y-%m-%dT%H:%M:%S.%f%z" if "." in text else "%Y-%m-%dT%H:%M:%S%z")


def key_from_json(wire: dict[str, Any]) -> str:
    return wire.get("key") or b64decode(wire["key_base64"]).decode(errors="surrogateescape")


def _sibling_from_json(wire: dict[str, Any]) -> Sibling:
    value = value_from_json(wire)
    return Sibling(
        value.data,
        wire["content_type"],
        _parse_time(wire["time"]),
        wire["deleted"],
        value.expires,
        value.meta,
        value.inexact,
    )


def value_from_json(wire: dict[str, Any]) -> Value:
    return Value(
        _data=b64decode(wire["value_base64"]) if "value_base64" in wire else None,
        context=wire.get("context"),
        siblings=[_sibling_from_json(sibling) for sibling in wire.get("siblings", [])],
        content_type=wire.get("content_type"),
        etag=wire.get("etag") or ETAG_NO_VALUE,
        expires=_parse_time(wire["expires"]) if "expires" in wire else None,
        meta=wire.get("meta", {}),
        inexact=wire.get("inexact"),
        resolver_error=wire.get("resolver_error"),
        resolver_message=wire.get("resolver_message"),
        deferred=wire.get("deferred", 0),
    )


def decode_value(reply: Reply) -> Value:
    status, headers, body, _ = reply
    expires = headers.get("x-dynamo-expires")
    return replace(
        value_from_json(json.loads(body) if status == 300 else {}),
        _data=body if status == 200 else None,
        content_type=headers.get("content-type") if status == 200 else None,
        context=headers.get("x-dynamo-context"),
        etag=headers.get("etag") or ETAG_NO_VALUE,
        expires=parsedate_to_datetime(expires) if expires else None,
        inexact=headers.get("x-dynamo-inexact"),
        quorum=headers.get("x-dynamo-quorum"),
        deferred=int(headers.get("x-dynamo-deferred", 0)),
        meta={
            name.removeprefix(META_PREFIX): text.encode("latin-1").decode()
            for name, text in headers.items()
            if name.startswith(META_PREFIX)
        },
    )


def marks_of(value: Value) -> Marks:
    """Returns the marks of a value and of its siblings."""
    of_sibling = next((sibling.inexact for sibling in value.siblings if sibling.inexact), None)
    return Marks(value.inexact or of_sibling, value.deferred)


def decode_result(reply: Reply, inherited: Marks) -> WriteResult:
    """inherited has the marks of the read that the write was based on. Its own reason takes precedence."""
    value = decode_value(reply)
    returned = None if reply.status == 204 else value
    replayed = reply.headers.get("idempotent-replayed") == "true"
    inexact = value.inexact or inherited.inexact
    deferred = max(value.deferred, inherited.deferred)
    return WriteResult(
        value.context, inexact, value.expires, returned, value.etag, replayed, deferred=deferred
    )
