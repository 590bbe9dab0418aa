"""Checks that name a wrong argument. Without them, it would cause an obscure error, or have no effect."""

import warnings
from collections.abc import Mapping

# These become headers.
_TEXT_OPTIONS = "content_type", "context", "idempotency_key", "if_match"


def wrong_type(name: str, expected: str, value: object) -> TypeError:
    return TypeError(f"{name} must be {expected}, not {type(value).__name__}")


def check_key(name: str, key: object) -> None:
    if not isinstance(key, str | bytes | bytearray | memoryview):
        raise wrong_type(name, "a str or bytes", key)


def check_text(name: str, text: object) -> None:
    """Allows a text to be missing, or to be an object with the methods of a str."""
    if text and not hasattr(text, "encode"):
        raise wrong_type(name, "a str", text)


def check_seconds(name: str, seconds: object) -> None:
    if not hasattr(seconds, "__float__"):
        raise wrong_type(name, "a number of seconds", seconds)


def check_write(options: Mapping[str, object]) -> None:
    """Checks the types of the options of a write, or of the fields of a batch item."""
    for name in _TEXT_OPTIONS:
        check_text(name, options.get(name))
    meta = options.get("meta") or {}
    if not hasattr(meta, "items"):
        raise wrong_type("meta", "a mapping", meta)
    for name, text in meta.items():
        if not isinstance(text, str):
            raise wrong_type(f"metadata {name!r}", "a str", text)


def warn_if_set(method: str, options: Mapping[str, object], *names: str) -> None:
    """Warns of options that a method replaces with its own."""
    for name in names:
        if options.get(name):
            warnings.warn(f"{method} ignores the option {name}", stacklevel=2)
