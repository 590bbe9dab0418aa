"""The retry policy. The clients for Go and TypeScript have the same one, with the same constants."""

import math
import random
from collections.abc import Awaitable, Callable

from ._errors import DynamoError

# The pauses between passes over the endpoints are short, so that a restarted node is soon used again.
_FIRST_PAUSE_SECONDS = 0.02
MAX_PAUSE_SECONDS = 1.0
# Replaces MAX_PAUSE_SECONDS while nodes are overloaded.
_MAX_OVERLOAD_PAUSE_SECONDS = 8.0
# After this time in a pass, quorum_unmet counts as an overload: the replicas were too slow, not down.
_SLOW_PASS_SECONDS = 1.0
# How long a request may wait behind the backlog of an overload. It exceeds a node's default request_timeout.
BACKLOG_SECONDS = 3.0

_BUDGET_TOKENS = 32
_BUDGET_TOKENS_PER_SECOND = 5


def is_transient(error: DynamoError) -> bool:
    return error.code == "unreachable" or error.status in (429, 502, 503, 504)


def is_overload(error: DynamoError) -> bool:
    """Reports whether a node or a proxy asks for fewer requests."""
    return error.code == "overloaded" or error.status == 429


class Backoff:
    """Pauses that double, and are never shorter than a Retry-After."""

    def __init__(self) -> None:
        self._step = 0.0
        self.retry_after = 0.0  # the longest since the last pause
        self.is_overloaded = False  # a node has reported an overload since the last pause

    def failed(self, error: DynamoError) -> None:
        """Records a failure, which can lengthen the next pause."""
        self.retry_after = max(self.retry_after, error.retry_after)
        self.is_overloaded |= is_overload(error)

    def overloaded(self) -> None:
        """Records an overload that no node has reported."""
        self.is_overloaded = True
        self._step = max(self._step, MAX_PAUSE_SECONDS)

    def reset(self) -> None:
        """Starts again with the first pause."""
        self._step = 0.0

    def next_pause(self) -> float:
        first, limit = _FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS
        if self.is_overloaded:
            first, limit = max(first, 2 * self.retry_after), _MAX_OVERLOAD_PAUSE_SECONDS
        self._step = min(max(2 * self._step, first), limit)
        jitter = random.random()
        pause = max(self._step * (1 + jitter) / 2, self.retry_after * (1 + jitter / 4))
        self.retry_after, self.is_overloaded = 0.0, False
        return pause


class RetryBudget:
    """Limits the retries that one client sends to overloaded nodes.

    A retry takes a token, and returns it if it succeeds. So a backlog of any size drains a few calls at a
    time, and new calls are served meanwhile. There is no lock: a race between threads miscounts a token.
    """

    def __init__(self, now: float) -> None:
        self._tokens: float = _BUDGET_TOKENS
        self._refilled_at = now
        self.overloaded_at = -math.inf  # when a node has last reported an overload

    def take(self, now: float, reserve: float = 0) -> bool:
        # Time adds a few tokens too. Otherwise an empty budget would allow no retry that could refill it.
        self.refill((now - self._refilled_at) * _BUDGET_TOKENS_PER_SECOND)
        self._refilled_at = now
        if self._tokens < 1 + reserve:
            return False
        self._tokens -= 1
        return True

    def refill(self, tokens: float) -> None:
        self._tokens = min(self._tokens + tokens, _BUDGET_TOKENS)


class Retries:
    """Decides when one call may try again.

    Only an overload makes it use the budget: a node that is down or starting suffers nothing from retries,
    and any number of calls must outlast its restart.
    """

    def __init__(
        self,
        now: Callable[[], float],
        sleep: Callable[[float], Awaitable[None]],
        budget: RetryBudget,
        deadline: float,
    ) -> None:
        self.deadline = deadline  # no pass starts after this time
        self._now = now
        self._sleep = sleep
        self._budget = budget
        self._backoff = Backoff()
        self._has_token = False  # the current pass over the endpoints has taken one
        self._pass_start = now()

    def start_pass(self) -> None:
        """Records the start of a pass. A wait for a connection before it is no sign of slow replicas."""
        self._pass_start = self._now()

    def waited(self, seconds: float) -> None:
        """Records a wait for a connection in which other calls were served. It is no retry time."""
        self.deadline += seconds
        self.start_pass()

    def failed(self, error: DynamoError) -> None:
        """Records a failure that another attempt may cure."""
        self._backoff.failed(error)
        if is_overload(error):
            self._budget.overloaded_at = self._now()
        if error.code == "quorum_unmet" and self._now() - self._pass_start > _SLOW_PASS_SECONDS:
            self._backoff.overloaded()

    def is_overload_recent(self) -> bool:
        """Reports whether any call of the client has just met an overload, in which all nodes are slow."""
        return self._now() - self._budget.overloaded_at < BACKLOG_SECONDS

    def served(self) -> None:
        """Records that a node has served the call, even if its answer is a refusal."""
        if self._has_token:
            self._budget.refill(1)
        self._has_token = False

    def may_fail_over(self) -> bool:
        """Reports whether the current pass may go on to the next endpoint."""
        if not self._backoff.is_overloaded:
            return True
        self._has_token = self._has_token or self._budget.take(self._now())
        return self._has_token

    def may_copy(self) -> bool:
        """Takes a token for an early copy. It leaves half of the budget to retries."""
        return not self._backoff.is_overloaded and self._budget.take(self._now(), _BUDGET_TOKENS / 2)

    def copy_won(self) -> None:
        """Returns the token of an early copy."""
        self._budget.refill(1)

    async def wait(self) -> bool:
        """Pauses after a failed pass, and reports whether to start another."""
        retry_after, is_overloaded = self._backoff.retry_after, self._backoff.is_overloaded
        pause = self._backoff.next_pause()
        self._has_token = False
        while (remaining := self.deadline - self._now()) > retry_after:
            await self._sleep(min(pause, remaining))
            self.start_pass()
            if not is_overloaded:
                return True
            self._has_token = self._budget.take(self._now())
            if self._has_token:
                return True
        return False
