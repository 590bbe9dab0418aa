"""The encoding of arguments."""

import json
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from decimal import Decimal, InvalidOperation
from typing import SupportsIndex

from ._arguments import wrong_type

Key = str | bytes
Body = str | bytes


def to_bytes(body: object) -> bytes:
    if not isinstance(body, str | bytes | bytearray | memoryview):
        raise wrong_type("value", "a str or bytes", body)
    return body.encode() if isinstance(body, str) else bytes(body)


def key_to_bytes(key: Key, name: str = "key") -> bytes:
    if not isinstance(key, SupportsIndex):  # bytes(7) would be seven zeros
        with suppress(TypeError):
            return key.encode(errors="surrogateescape") if isinstance(key, str) else bytes(key)
    raise wrong_type(name, "a str or bytes", key)


def to_base64(body: object) -> str:
    return b64encode(to_bytes(body)).decode()


def to_json(document: Mapping[str, object]) -> bytes:
    """Omits the fields that are None. Rejects text that is not Unicode, which a node would alter."""
    fields = {name: value for name, value in document.items() if value is not None}
    return json.dumps(fields, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()


def encode_operation(operation: object) -> bytes:
    """Converts an object to JSON. Strings and bytes are sent as they are."""
    encoded = isinstance(operation, str | bytes | bytearray | memoryview)
    return to_bytes(operation if encoded else json.dumps(operation, allow_nan=False))


def encode_deadline(expires: datetime | float) -> str:
    try:
        seconds = expires.timestamp() if isinstance(expires, datetime) else expires
        return datetime.fromtimestamp(seconds, timezone.utc).isoformat()
    except (TypeError, ValueError, OverflowError, OSError):
        raise ValueError(f"expires must be a datetime or seconds since 1970, not {expires!r}") from None


def encode_ttl(ttl: float | timedelta | None) -> str | None:
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    try:
        return None if seconds is None else f"{Decimal(str(seconds)):f}s"
    except InvalidOperation:
        raise TypeError(f"ttl must be a number of seconds or a timedelta, not {ttl!r}") from None
