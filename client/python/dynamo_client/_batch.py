"""Batches."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import timedelta
from typing import Any

from ._encoding import Body, Key, check_metadata, encode_operation, encode_ttl, to_base64, to_json
from ._endpoint import Query, Request
from ._errors import DynamoError
from ._transport import Transport
from ._value import WriteResult, value_from_json


@dataclass(frozen=True)
class BatchGet:
    key: Key


@dataclass(frozen=True)
class _Write:
    key: Key
    _: KW_ONLY
    context: str | None = None
    idempotency_key: str | None = None
    """Lets you repeat the item in a later batch if its outcome is unknown."""


@dataclass(frozen=True, kw_only=True)
class _ValueWrite(_Write):
    content_type: str | None = None
    ttl: float | timedelta | None = None
    meta: Mapping[str, str] | None = None


@dataclass(frozen=True)
class BatchPut(_ValueWrite):
    value: Body


@dataclass(frozen=True)
class BatchApply(_ValueWrite):
    operation: object


@dataclass(frozen=True)
class BatchDelete(_Write):
    pass


BatchItem = BatchGet | BatchPut | BatchApply | BatchDelete


@dataclass(frozen=True)
class BatchResult(WriteResult):
    """The outcome of one item. A get has value, also for a missing key. A failed item has only error."""

    error: DynamoError | None = None


class BatchError(DynamoError):
    """Some items of a batch have failed. results has one entry for each; those without error succeeded.

    code is "batch_failed", or that of the request if it failed as a whole. maybe_stored is false only if
    no item was stored.
    """

    def __init__(self, cause: DynamoError, results: list[BatchResult]) -> None:
        super().__init__(cause.code, cause.detail, cause.status, cause.maybe_stored)
        self.results = results

    def __reduce__(self) -> tuple[object, ...]:
        return BatchError, (DynamoError(self.code, self.detail, self.status, self.maybe_stored), self.results)


async def send_batch(
    transport: Transport, keyspace: str, items: Sequence[BatchItem], query: Query
) -> list[BatchResult]:
    if not items:
        return []
    writes = [isinstance(item, _Write) for item in items]
    body = b"".join(to_json(_encode_item(item)) + b"\n" for item in items)
    headers = {"content-type": "application/x-ndjson"}
    request = Request("POST", ["kv", keyspace], query, headers, body, read_only=not any(writes))
    try:
        results = _decode_results(await transport.call(request), writes)
    except DynamoError as error:
        failed_read = DynamoError(error.code, error.detail, error.status)
        raise BatchError(error, [_failed(error if write else failed_read) for write in writes]) from error
    for i, result in enumerate(results):
        if result.error:
            maybe_stored = any(
                write and (not r.error or r.error.maybe_stored)
                for write, r in zip(writes, results, strict=True)
            )
            cause = DynamoError("batch_failed", f"item {i}: {result.error}", 200, maybe_stored)
            raise BatchError(cause, results)
    return results


def _encode_item(item: BatchItem) -> dict[str, object]:
    line: dict[str, object]
    match item:
        case BatchGet():
            line = {"op": "get"}
        case BatchDelete():
            line = {"op": "delete"}
        case BatchPut():
            line = {"op": "put", "value_base64": to_base64(item.value), "content_type": item.content_type}
        case BatchApply():
            line = {
                "op": "update",
                "value_base64": to_base64(encode_operation(item.operation)),
                "content_type": item.content_type or "application/json",
            }
        case _:
            raise TypeError(f"expected BatchGet, BatchPut, BatchApply or BatchDelete, got {item!r}")
    if not isinstance(item.key, str):
        line["key_base64"] = to_base64(item.key)
    elif item.key.isascii():  # nodes decode this form faster
        line["key"] = item.key
    else:
        line["key_base64"] = to_base64(item.key.encode(errors="surrogateescape"))
    if isinstance(item, _Write):
        line |= {"context": item.context, "idempotency_key": item.idempotency_key}
    if isinstance(item, _ValueWrite):
        check_metadata(item.meta)
        line |= {"ttl": encode_ttl(item.ttl), "meta": dict(item.meta) if item.meta else None}
    return line


def _decode_results(body: bytes, writes: list[bool]) -> list[BatchResult]:
    try:
        lines = body.splitlines()
        if len(lines) != len(writes):
            raise ValueError(f"{len(lines)} results for {len(writes)} items")
        return [_decode_item(json.loads(line), write) for line, write in zip(lines, writes, strict=True)]
    except (ValueError, KeyError, TypeError) as error:
        detail = f"invalid response to a batch: {error!r}"
        raise DynamoError("bad_response", detail, 200, any(writes)) from error


def _decode_item(wire: dict[str, Any], is_write: bool) -> BatchResult:
    status = wire["status"]
    if not 200 <= status <= 300 and (is_write or wire["code"] != "not_found"):
        detail, maybe_stored = wire.get("detail", ""), wire.get("maybe_stored", False)
        return _failed(DynamoError(wire["code"], detail, status, maybe_stored))
    value = value_from_json(wire)
    returned, replayed = None if is_write else value, wire.get("replayed", False)
    return BatchResult(value.context, value.inexact, value.expires, returned, value.etag, replayed)


def _failed(error: DynamoError) -> BatchResult:
    return BatchResult(None, None, None, None, error=error)
