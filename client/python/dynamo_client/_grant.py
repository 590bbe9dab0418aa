"""Signed tokens that give one user access to some keys."""

import hmac
import math
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterable
from dataclasses import KW_ONLY, asdict, dataclass
from datetime import timedelta
from typing import Literal

from ._encoding import Body, to_bytes, to_json

# The size of the shortest key that a node accepts for HS256.
MIN_KEY_BYTES = 32


@dataclass(frozen=True)
class Grant:
    """Access to one key, or to all keys with a prefix. The empty prefix is the whole keyspace."""

    keyspace: str
    _: KW_ONLY
    role: Literal["read", "update", "write"]
    key: str | None = None
    prefix: str | None = None

    def __post_init__(self) -> None:
        if not self.keyspace:
            raise ValueError("a grant needs a keyspace")
        if self.role not in ("read", "update", "write"):
            raise ValueError(f"a grant's role must be read, update or write, not {self.role!r}")
        if (self.key is None) == (self.prefix is None) or self.key == "":
            raise ValueError("a grant needs either a key that is not empty or a prefix")
        if not isinstance(self.key or self.prefix, str):
            raise TypeError("a grant's key or prefix must be a str")


def _encode(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def sign_token(
    key: Body,
    *,
    issuer: str,
    subject: str,
    ttl: float | timedelta,
    grants: Iterable[Grant] = (),
    audience: str | None = None,
) -> str:
    """Returns a JSON Web Token for one user, signed with HS256.

    Args:
        key: The content of the issuer's key_file. If that has several keys, the first one signs.
        issuer: The name of an entry of issuers in the cluster file, or its issuer if it has one.
        subject: Identifies the user.
        ttl: Seconds until the token expires. A token cannot be revoked, so keep it short.
        grants: The keys that the user may access.
        audience: Needed only if the issuer has an audience.
    """
    secret = to_bytes(key).decode("utf-8-sig").strip().partition("\n")[0].strip().encode()
    if len(secret) < MIN_KEY_BYTES:
        raise ValueError(f"the signing key has {len(secret)} bytes, and needs at least {MIN_KEY_BYTES}")
    if not all(isinstance(text, str) and text for text in (issuer, subject)):
        raise ValueError("issuer and subject must be strings that are not empty")
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    if not 0 < seconds < math.inf:
        raise ValueError(f"ttl must be a positive number of seconds, not {ttl}")
    now = time.time()
    claims = {
        "iss": issuer,
        "sub": subject,
        "aud": audience,
        "iat": math.floor(now),
        "exp": math.ceil(now + seconds),
        "dynamo": [{name: text for name, text in asdict(g).items() if text is not None} for g in grants],
    }
    signed = _encode(b'{"alg":"HS256","typ":"JWT"}') + "." + _encode(to_json(claims))
    return signed + "." + _encode(hmac.digest(secret, signed.encode(), "sha256"))
