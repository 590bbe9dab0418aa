"""The option on_notice. The clients for Go and TypeScript report the same notices."""

import inspect
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from ._encoding import Key
from ._errors import DynamoError
from ._network import Network, Task


@dataclass(frozen=True)
class Notice:
    """Something that a client does by itself. Fields that do not apply are None.

    kind is one of these; later releases may add others:

    - "retry": a call sends a request again, or reads its key again to repeat a write.
    - "endpoint_avoided": an endpoint has failed or is slow, so that new calls prefer the others.
    - "endpoint_restored": an avoided endpoint has served a call again. Only this kind has no cause.
    - "condition_dropped": an update or a replacement writes without its condition.

    A batch, a scan and a watch have no key. endpoint is the URL of the endpoint that is avoided or restored,
    or that had the attempt before a retry. next_endpoint gets the retry.
    """

    kind: Literal["retry", "endpoint_avoided", "endpoint_restored", "condition_dropped"]
    keyspace: str | None = None
    key: Key | None = None
    endpoint: str | None = None
    next_endpoint: str | None = None
    cause: DynamoError | None = None


OnNotice = Callable[[Notice], object]
# Reports a notice, and never raises. The caller must not hold a lock, because the callback may use the client.
Notify = Callable[[Notice], None]


def guarded(network: Network, on_notice: OnNotice | None) -> Notify:
    """Wraps the application's callback, so that its faults change no call."""
    tasks: list[Task[object]] = []  # an event loop keeps only weak references to its tasks

    def notify(notice: Notice) -> None:
        with suppress(Exception):
            result = on_notice(notice) if on_notice else None
            if inspect.iscoroutine(result):
                tasks[:] = [*(task for task in tasks if not task.done()), network.start(result)]

    return notify


def no_response_yet(endpoint: str) -> DynamoError:
    """Returns the cause of a notice about an attempt that has not failed yet."""
    return DynamoError("unreachable", f"{endpoint}: no response yet")


class AttemptLog:
    """Follows the attempts of one request, batch part or watch, and reports each but the first as a retry.

    There is no lock: a race with an early copy can only give a notice the cause of the other attempt.
    """

    def __init__(self, notify: Notify, keyspace: str | None = None, key: Key | None = None) -> None:
        self._notify = notify
        self._keyspace = keyspace
        self._key = key
        self._endpoint: str | None = None  # of the latest attempt to start or to fail
        self._failure: DynamoError | None = None

    def started(self, next_endpoint: str) -> None:
        endpoint, failure = self._endpoint, self._failure
        self._endpoint, self._failure = next_endpoint, None
        if endpoint:
            cause = failure or no_response_yet(endpoint)
            self._notify(Notice("retry", self._keyspace, self._key, endpoint, next_endpoint, cause))

    def failed(self, error: DynamoError, endpoint: str | None = None) -> None:
        """Records the failure of an attempt, or of an item in the response to the latest one."""
        self._endpoint, self._failure = endpoint or self._endpoint, error
