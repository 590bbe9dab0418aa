from collections.abc import Callable
from typing import Any


class DynamoError(Exception):
    """A failed call. A write has stored nothing unless maybe_stored is true.

    code is an error code of the HTTP API or of this client, such as "unreachable". status is the
    HTTP status, or 0 if there was no response. retry_after is the pause in seconds that the response
    has asked for, or 0. request_id identifies the request in the node's log, if a response had one.
    """

    retry_after = 0.0

    def __init__(
        self,
        code: str,
        detail: str,
        status: int = 0,
        maybe_stored: bool = False,
        request_id: str | None = None,
    ) -> None:
        super().__init__(f"{code}: {detail}")
        self.code = code
        self.detail = detail
        self.status = status
        self.maybe_stored = maybe_stored
        self.request_id = request_id

    def __reduce__(self) -> tuple[object, ...]:
        # Process pools pickle exceptions. A retry callback cannot move to another process.
        return DynamoError, (self.code, self.detail, self.status, self.maybe_stored, self.request_id)


def ttl_ignored() -> DynamoError:
    """Returns the error of a put that has a TTL, but was stored without a deadline."""
    cause = "a concurrent write without a TTL keeps the key alive, or a proxy has removed X-Dynamo-TTL"
    return DynamoError("ttl_ignored", f"stored without a deadline: {cause}", 204, True)


class UndecidedError(DynamoError):
    """A write may have taken effect. Repeating the call could make the change twice.

    retry() resends the same request and returns its WriteResult, or raises another UndecidedError if no
    node accepts it. It raises the final error retry_too_late if the cluster can no longer tell whether the
    write was stored. For an update with an idempotency_key, it repeats the whole call, including its
    function. With AsyncClient, await it.
    """

    def __init__(self, cause: DynamoError, retry: Callable[[], Any]) -> None:
        remedy = "call this error's retry(), with which it counts once"
        detail = f"the write may have been applied; last error: {cause}; {remedy}"
        super().__init__("undecided", detail, 0, True)
        self.request_id = cause.request_id
        self.retry = retry
