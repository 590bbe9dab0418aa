"""The age of a retry, with which a node can refuse one that it might no longer recognize.

Ages use the wall clock, which also runs while a machine sleeps.
"""

import math
import time
from datetime import datetime

from ._errors import DynamoError

# The age from which the refusal of an undecided write is final. Before that, the first attempt may still be
# running, and the next retry may find it.
_FINAL_REFUSAL_AGE_SECONDS = 60
# A later time is not clock skew. It is probably in milliseconds, and would always give the age 0.
_MAX_FUTURE_SECONDS = 365 * 24 * 3600


def parse_first_attempt(value: datetime | float | None) -> float | None:
    """Converts the option first_attempt to seconds since 1970."""
    if value is None:
        return None
    seconds = value.timestamp() if isinstance(value, datetime) else value
    if not isinstance(seconds, int | float) or not 0 <= seconds < time.time() + _MAX_FUTURE_SECONDS:
        raise ValueError(f"first_attempt must be a past datetime or a result of time.time(), not {value!r}")
    return seconds


def encode_retry_age(first_attempt: float | None) -> str | None:
    """Returns the header for an attempt that starts now."""
    if first_attempt is None:
        return None
    return str(max(math.floor(time.time() - first_attempt), 0))


def as_too_late(error: DynamoError, first_attempt: float | None, is_undecided: bool) -> DynamoError | None:
    """Returns the final error for a write that no further retry can decide.

    is_undecided is true if an earlier call has ended with an UndecidedError.
    """
    if error.code == "retry_too_late":
        return error
    if first_attempt is None:
        return None
    has_expired = error.code == "bad_context"
    is_old = time.time() - first_attempt >= _FINAL_REFUSAL_AGE_SECONDS
    stays_refused = is_undecided and is_old and refuses_request(error)
    if not has_expired and not stays_refused:
        return None
    detail = f"an earlier attempt may have been stored, so read the key; the retry was refused with {error}"
    return DynamoError("retry_too_late", detail, 409, True, error.request_id)


def refuses_request(error: DynamoError) -> bool:
    """Reports whether a node has refused the request itself, and not its token or its timing."""
    is_from_node = error.code != "bad_response"
    return is_from_node and 400 <= error.status < 500 and error.status not in (401, 403, 408, 429)
