from __future__ import annotations

import json
import ssl
from base64 import b64encode
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Literal, TypedDict, cast

from ._errors import ConflictError, DynamoError
from ._idempotency import OperationKeys, is_exact_context, random_key
from ._transport import Endpoint, Request, Transport
from ._value import (
    META_PREFIX,
    Entry,
    Sibling,
    Value,
    WriteResult,
    decode_result,
    decode_value,
    key_from_json,
    value_from_json,
)
from ._watch import Event, Watch

if TYPE_CHECKING:
    from typing_extensions import Unpack

MAX_UPDATE_ATTEMPTS = 10

Quorum = int | Literal["one", "quorum", "all", "local"]
Key = str | bytes
Body = str | bytes
Merge = Callable[[list[Sibling]], Body]


class UpdateOptions(TypedDict, total=False):
    r: Quorum | None
    w: Quorum | None
    content_type: str | None
    ttl: float | timedelta | None
    """The value's lifetime in seconds, or 0 for no expiry. By default, a put gets the keyspace's ttl."""
    meta: Mapping[str, str] | None
    return_value: bool


class WriteOptions(UpdateOptions, total=False):
    context: str | None
    """The context of the read or write that this write is based on."""
    if_match: str | None
    """Fails with precondition_failed unless the key has this ETag, or with "*" any value."""
    if_absent: bool
    idempotency_key: str | None
    """Identifies the retries of a write. A write that the client may repeat gets one automatically."""


class Client:
    """A client of one cluster. Threads and forked processes can share it.

    Strings are sent as UTF-8. Keys that are not UTF-8 are returned with surrogate escapes, like file names.

    Args:
        endpoints: Base URLs of nodes, such as "http://127.0.0.1:7101".
        token: The bearer token.
        timeout: Seconds of silence after which an attempt fails. Keep it above the cluster's
            request_timeout.
        retry_timeout: Seconds after which a request starts no further pass over the endpoints.
        tls: For https endpoints. By default, the system's CAs are trusted.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float = 5,
        retry_timeout: float = 10,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        if not endpoints:
            raise ValueError("at least one endpoint is required")
        urls = [endpoints] if isinstance(endpoints, str) else endpoints
        self._transport = Transport([Endpoint(url, token, timeout, tls) for url in urls], retry_timeout)
        self._operation_keys = OperationKeys()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections."""
        for endpoint in self._transport.order():
            endpoint.close()

    def get(self, keyspace: str, key: Key, *, r: Quorum | None = None) -> Value:
        """Reads a key. A missing key is not an error: found is false."""
        return decode_value(self._transport.send(Request("GET", ["kv", keyspace, key], {"r": r})))

    def put(self, keyspace: str, key: Key, value: Body, **options: Unpack[WriteOptions]) -> WriteResult:
        """Writes a value. Without a context, it is concurrent with any existing value."""
        return self._put(keyspace, key, value, options)

    def create(self, keyspace: str, key: Key, value: Body, **options: Unpack[WriteOptions]) -> WriteResult:
        """Writes a value only if the key has none. Otherwise it fails with precondition_failed."""
        return self.compare_and_set(keyspace, key, None, value, **options)

    def compare_and_set(
        self, keyspace: str, key: Key, etag: str | None, value: Body, **options: Unpack[WriteOptions]
    ) -> WriteResult:
        """Replaces a value only if the key still has the ETag of an earlier read or write.

        Otherwise it fails with precondition_failed. The ETag None of a missing key requires that the key
        has no value.
        """
        return self._put(keyspace, key, value, {**options, "if_match": etag or None, "if_absent": not etag})

    def delete(
        self,
        keyspace: str,
        key: Key,
        *,
        context: str | None = None,
        if_match: str | None = None,
        idempotency_key: str | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> WriteResult:
        """Deletes the versions that the context has seen, or without one those that a quorum holds now."""
        options = WriteOptions(context=context, if_match=if_match, idempotency_key=idempotency_key, r=r, w=w)
        return self._write("DELETE", keyspace, key, None, options)

    def update(
        self,
        keyspace: str,
        key: Key,
        change: Callable[[Value], Body],
        *,
        merge: Merge | None = None,
        **options: Unpack[UpdateOptions],
    ) -> WriteResult:
        """Reads a key, calls change, and writes its result.

        The content type, the metadata and a deadline that the value was given with a TTL stay. A
        deadline from the keyspace's ttl is renewed.

        merge combines siblings, which may include deletes. Without it, they raise ConflictError.
        change runs again only if the write was refused and cannot have been stored. This is not a
        lock: the keyspace's conflict policy decides between concurrent updates.
        """
        _check_options(options, UpdateOptions.__optional_keys__)
        attempts = 0
        while True:
            attempts += 1
            current = _merge_siblings(self.get(keyspace, key, r=options.get("r")), merge)
            value = change(current)
            write = cast(
                WriteOptions, {**options, "context": current.context, "idempotency_key": random_key()}
            )
            write["content_type"] = options.get("content_type") or current.content_type
            if options.get("meta") is None:
                write["meta"] = current.meta
            try:
                return self._put(keyspace, key, value, write, _attributes_to_keep(current, options))
            except DynamoError as error:
                if error.code != "stale_context" or attempts == MAX_UPDATE_ATTEMPTS:
                    raise

    def apply(
        self, keyspace: str, key: Key, operation: object, **options: Unpack[WriteOptions]
    ) -> WriteResult:
        """Runs an operation, such as {"add": {"stock": -1}}. Strings and bytes are sent as they are."""
        options["content_type"] = options.get("content_type") or "application/json"
        return self._operate("POST", keyspace, key, operation, options)

    def patch(self, keyspace: str, key: Key, patch: object, **options: Unpack[WriteOptions]) -> WriteResult:
        """Applies a JSON merge patch (RFC 7396)."""
        options["content_type"] = "application/merge-patch+json"
        return self._operate("PATCH", keyspace, key, patch, options)

    def apply_change(
        self, keyspace: str, key: Key, base: Body | None, value: Body, **options: Unpack[WriteOptions]
    ) -> WriteResult:
        """Merges the change from base (None for no value) to value into the key. It needs no context."""
        change = {
            "base_base64": None if base is None else b64encode(_to_bytes(base)).decode(),
            "value_base64": b64encode(_to_bytes(value)).decode(),
            "content_type": options.get("content_type") or "application/octet-stream",
        }
        options["content_type"] = "application/vnd.dynamo.change+json"
        return self._operate("POST", keyspace, key, change, options)

    def scan(
        self,
        keyspace: str,
        *,
        prefix: Key | None = None,
        values: bool = False,
        page_size: int | None = None,
        r: Quorum | None = None,
    ) -> Iterator[Entry]:
        """Iterates over the live keys in byte order. It is not a snapshot."""
        after: str | None = None
        while True:
            request = Request(
                "GET",
                ["kv", keyspace],
                {"prefix": prefix, "values": values, "limit": page_size, "r": r, "after": after},
            )
            page = json.loads(self._transport.send(request).body)
            for entry in page["keys"]:
                yield Entry(key_from_json(entry), value_from_json(entry) if values else None)
            if not (after := page["next"]):
                return

    def watch(
        self,
        keyspace: str,
        *,
        prefix: Key | None = None,
        since: str | None = None,
        snapshot: bool = False,
        values: bool = False,
        on_retry: Callable[[DynamoError], object] | None = None,
    ) -> Generator[Event, None, None]:
        """Follows the changes of a keyspace. Once connected, it resumes through any endpoint until closed.

        since is the cursor of an earlier event. snapshot reports all existing keys first, unless since
        is set, and again after each reset. on_retry gets each error after which the watch reconnects.
        """
        return Watch(keyspace, prefix, since or None, snapshot, values, on_retry).run(self._transport)

    def _put(
        self, keyspace: str, key: Key, value: Body, options: WriteOptions, keep: str | None = None
    ) -> WriteResult:
        result = self._write("PUT", keyspace, key, _to_bytes(value), options, keep)
        if options.get("ttl") and not options.get("return_value") and not result.expires:
            raise DynamoError(
                "ttl_ignored", "stored without a deadline; the node may be older than 0.3", 204, True
            )
        return result

    def _operate(
        self, method: str, keyspace: str, key: Key, operation: object, options: WriteOptions
    ) -> WriteResult:
        encoded = isinstance(operation, str | bytes | bytearray | memoryview)
        body = _to_bytes(operation if encoded else json.dumps(operation, allow_nan=False))
        if options.get("idempotency_key"):
            return self._write(method, keyspace, key, body, options)
        with self._operation_keys.use() as idempotency_key:
            return self._write(method, keyspace, key, body, {**options, "idempotency_key": idempotency_key})

    def _write(
        self,
        method: str,
        keyspace: str,
        key: Key,
        body: bytes | None,
        options: WriteOptions,
        keep: str | None = None,
    ) -> WriteResult:
        _check_options(options, WriteOptions.__optional_keys__)
        context, idempotency_key = options.get("context"), options.get("idempotency_key")
        conditional = bool(options.get("if_match") or options.get("if_absent"))
        if idempotency_key is None and (conditional or (context and not is_exact_context(context))):
            idempotency_key = random_key()
        ttl = options.get("ttl")
        seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
        headers = {
            "content-type": options.get("content_type"),
            "idempotency-key": idempotency_key,
            "if-match": options.get("if_match"),
            "if-none-match": "*" if options.get("if_absent") else None,
            "x-dynamo-context": context,
            "x-dynamo-keep": keep,
            "x-dynamo-ttl": None if seconds is None else f"{Decimal(str(seconds)):f}s",
            **{META_PREFIX + name: text for name, text in (options.get("meta") or {}).items()},
        }
        query = {
            "r": options.get("r"),
            "w": options.get("w"),
            "return": "value" if options.get("return_value") else None,
        }
        # Without a context or a condition, a retry that no node recognizes could replace later writes.
        idempotent = method in ("POST", "PATCH") or bool(context) or conditional
        request = Request(method, ["kv", keyspace, key], query, headers, body, idempotent)
        return decode_result(self._transport.send(request))


def _check_options(options: UpdateOptions, known: frozenset[str]) -> None:
    if unknown := options.keys() - known:
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    for name, text in (options.get("meta") or {}).items():
        if not isinstance(text, str):
            raise TypeError(f"metadata {name!r} must be a str, not {type(text).__name__}")


def _to_bytes(body: object) -> bytes:
    if not isinstance(body, str | bytes | bytearray | memoryview):
        raise TypeError(f"expected str or bytes, got {type(body).__name__}")
    return body.encode() if isinstance(body, str) else bytes(body)


def _attributes_to_keep(current: Value, options: UpdateOptions) -> str | None:
    """Lists the attributes that the node must take from the current value.

    The request also carries them as they were read, for a node that cannot reach that value or runs a
    release before 0.4.
    """
    names = []
    if current.found and options.get("ttl") is None:
        names.append(f"ttl={int(current.expires.timestamp())}" if current.expires else "ttl")
    if current.found and options.get("meta") is None:
        names.append("meta")
    return ", ".join(names) or None


def _merge_siblings(value: Value, merge: Merge | None) -> Value:
    if not value.siblings:
        return value
    if merge is None:
        raise ConflictError(value)
    newest = max(value.siblings, key=lambda sibling: (not sibling.deleted, sibling.time))
    data = _to_bytes(merge(value.siblings))
    return replace(value, _data=data, siblings=[], content_type=newest.content_type, meta=newest.meta)
