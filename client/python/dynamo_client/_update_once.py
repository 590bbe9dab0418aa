"""An update with the caller's idempotency key. client/updateonce.go explains the steps."""

import time

from ._errors import DynamoError, UndecidedError
from ._optional import has_key_changed
from ._options import WriteOptions
from ._retry_age import parse_first_attempt, refuses_request
from ._update_loop import Update
from ._update_put import with_callers_key
from ._value import WriteResult


async def run_once(update: Update, is_undecided: bool = False) -> WriteResult:
    """Is like Update.run. is_undecided means that an earlier call may have stored the change."""
    first_attempt = parse_first_attempt(update.options.get("first_attempt")) or time.time()
    update.rereads.needs_quorum = True  # a read that is behind would only lose the vote
    try:
        return await update.run()
    except Exception as error:
        # A call that has lost all its turns may have had no vote.
        if update.has_no_value or _is_value_refused(error) or has_key_changed(error):
            failure = await _look_up_key(update)
        else:
            failure = error if isinstance(error, DynamoError) else None
        if failure is None:
            raise

    cause = failure.__cause__ if isinstance(failure, UndecidedError) else None
    if not isinstance(cause, DynamoError):
        cause = failure
    if cause.code == "idempotency_key_reused":
        # Another request has left the receipt, so an undecided attempt of this call has no effect.
        return WriteResult(None, None, None, None, replayed=True)
    is_final = refuses_request(cause) or cause.code == "ttl_ignored"
    if not isinstance(failure, UndecidedError) and (not is_undecided or is_final):
        raise failure
    # The same request could only be refused if another call has won meanwhile.
    call = update.target.transport.network.call
    raise UndecidedError(cause, lambda: call(run_once(update.repetition(first_attempt), True))) from cause


async def _look_up_key(update: Update) -> DynamoError | None:
    """Returns None if the idempotency key is unused, and idempotency_key_reused if it has a receipt."""
    # The conditions contradict each other, so the write gets a vote but never takes effect. It is a delete,
    # because a put needs a valid value.
    never = WriteOptions(w=update.options.get("w"), if_match='"never"', if_absent=True)
    try:
        await update.target.delete(with_callers_key(update.options, never))
    except DynamoError as error:
        if not has_key_changed(error):
            return error
    return None


def _is_value_refused(error: Exception) -> bool:
    """Reports whether a node has refused the value of a put, which it does before it looks for a receipt."""
    return isinstance(error, DynamoError) and (error.code == "value_refused" or error.status == 413)
