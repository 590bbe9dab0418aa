"""Tokens that come from a function."""

import math
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from ._errors import DynamoError
from ._network import Network, forever, resolved

TokenFunction = Callable[[], str | Awaitable[str]]

# A 403 renews the token at most this often, because a new token rarely has more grants.
_FORBIDDEN_RENEWAL_SECONDS = 1


@dataclass(frozen=True, eq=False)
class Token:
    """One result of a token function. It differs from a later result with the same text."""

    header: str = field(repr=False)


class TokenSource:
    """Keeps the latest result of a token function."""

    def __init__(self, network: Network, fetch: TokenFunction) -> None:
        self._fetch = fetch
        self._lock = network.semaphore(1)
        self._current: Token | None = None
        self._now = network.now
        self._is_fetching = False
        self._renewed_after_forbidden_at = -math.inf

    def should_renew(self, status: int, token: Token) -> bool:
        """Reports whether a request whose token got this status is sent again with a new one."""
        if status != 403:
            return status == 401
        if self._current is not token or self._is_fetching:
            return True
        if self._now() - self._renewed_after_forbidden_at < _FORBIDDEN_RENEWAL_SECONDS:
            return False
        self._renewed_after_forbidden_at = self._now()
        return True

    async def get(self, refused: Token | None = None) -> Token:
        """Returns the current token, or a new one if that is refused. Concurrent calls share the new one."""
        if self._current and self._current is not refused:
            return self._current
        await self._lock.acquire(forever)
        try:
            if not self._current or self._current is refused:
                self._current = await self._new_token()
            return self._current
        finally:
            self._lock.release()

    async def _new_token(self) -> Token:
        self._is_fetching = True
        try:
            text: object = await resolved(self._fetch())
            if not isinstance(text, str) or not re.fullmatch("[ -~]+", text.strip()):
                raise TypeError("the token function must return a str of printable ASCII characters")
        except Exception as error:
            raise DynamoError("token_unavailable", f"failed to get a token: {error}") from error
        finally:
            self._is_fetching = False
        return Token(f"Bearer {text.strip()}")
