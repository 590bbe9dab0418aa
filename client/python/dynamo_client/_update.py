"""The method update. client/updateonce.go explains the steps for an idempotency key."""

import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple, cast

from ._encoding import Body, Key, to_bytes
from ._errors import ConflictError, DynamoError, UndecidedError
from ._idempotency import is_exact_context, random_key
from ._network import resolved
from ._optional import (
    ConditionUnavailableError,
    OptionalCondition,
    Rereads,
    has_key_changed,
    put_plain_form,
    put_under_lww,
    put_with_optional_condition,
)
from ._options import InternalOptions, Quorum, UpdateOptions, WriteOptions
from ._retry_age import parse_first_attempt, refuses_request
from ._shared_turn import Share, SharedTurn, TurnMissedError
from ._turns import Contest, Turns
from ._value import Reply, Sibling, Value, WriteResult, decode_value, marks_of

Change = Callable[[Value], Body | Awaitable[Body]]
Merge = Callable[[list[Sibling]], Body | Awaitable[Body]]


class UpdateTarget(NamedTuple):
    """The key of an update, and the requests for it. read takes its R and sloppy."""

    keyspace: str
    key: Key
    turns: Turns
    read: Callable[[Quorum | None, bool | None], Awaitable[Reply]]
    put: Callable[[Body, WriteOptions, InternalOptions], Awaitable[WriteResult]]
    delete: Callable[[WriteOptions], Awaitable[WriteResult]]


class Update:
    """A call of update."""

    def __init__(
        self, target: UpdateTarget, change: Change, merge: Merge | None, options: UpdateOptions
    ) -> None:
        self._target = target
        self._network = target.turns.network
        self._change = change
        self._merge = merge
        self._options = options
        self._rereads = Rereads()
        self._contest = Contest(target.turns, target.keyspace, target.key)
        self._is_keyed = bool(options.get("idempotency_key"))
        # The latest write has had a condition that any concurrent write breaks.
        self._takes_turns = False
        # The latest attempt has read the key, but the caller's functions have given no value to write.
        self._has_no_value = False
        # Sends the plain form of the latest write. It is None unless that was under lww.
        self._overwrite: Callable[[], Awaitable[WriteResult]] | None = None
        # Is also set when the put of a shared turn has failed, perhaps because of another update's value.
        self._must_write_alone = self._is_keyed
        # How long the caller's function has taken after the latest read.
        self._change_seconds = 0.0

    async def run(self) -> WriteResult:
        """Makes attempts until one succeeds, or fails for a reason that a new read does not remove."""
        rereads = self._rereads
        contest = self._contest
        turn: SharedTurn | None = None
        try:
            while True:
                started = self._network.now()
                try:
                    result = await (self._join_turn(turn) if turn else self._attempt())
                except TurnMissedError:
                    pass
                except (DynamoError, ConditionUnavailableError) as error:
                    if self._has_no_value:
                        raise
                    if self._takes_turns and has_key_changed(error) and not rereads.is_last:
                        await contest.lost(self._network.now() - started)
                        # A replica that is behind would make the call lose every time.
                        rereads.needs_quorum = True
                    elif not rereads.next(error):
                        raise
                else:
                    contest.stored(rereads.has_dropped_condition)
                    return result
                turn = await contest.turn_to_join(self._may_join)
                rereads.is_exhausted = self._takes_turns and contest.is_over(self._is_keyed)
        finally:
            contest.leave()

    async def _attempt(self) -> WriteResult:
        """Reads the key, calls the function and writes its result."""
        options = self._options
        try:
            reply = await self._read()
        except DynamoError as error:
            # Fallback nodes take a write even if none of them can serve a read.
            if self._overwrite and error.status == 503:
                return await self._overwrite()
            raise
        read = decode_value(reply)
        self._has_no_value = True
        current = await _merge_siblings(read, self._merge)
        started = self._network.now()
        with self._contest.changing():
            value: Body = await resolved(self._change(current))
        self._change_seconds = self._network.now() - started
        self._has_no_value = False

        identity = {"context": current.context, "idempotency_key": random_key(), "first_attempt": None}
        plain = cast(WriteOptions, {**options, **identity})
        plain["content_type"] = options.get("content_type") or current.content_type
        if options.get("meta") is None:
            plain["meta"] = current.meta
        conditional: WriteOptions = {**plain, "if_match": current.etag}
        internal = InternalOptions(keep=_attributes_to_keep(current, options), inherited=marks_of(read))
        put = partial(self._target.put, value)
        is_exact = is_exact_context(current.context or "")
        self._takes_turns = self._is_keyed or reply.headers.get("x-dynamo-needs-condition") == "true"
        if self._is_keyed:
            return await put(self._with_callers_key(conditional), internal)
        if is_exact:
            internal = internal._replace(if_gone="mark" if self._rereads.is_last else "refuse")
        forms = OptionalCondition(conditional, plain, internal, current, self._rereads)
        if self._takes_turns:
            self._overwrite = partial(put_plain_form, put, forms)
            if self._contest.should_yield and not self._rereads.is_last:
                # This counts as a lost turn.
                raise DynamoError("precondition_failed", "earlier updates are waiting for the key", 412)
            if current.found and not self._must_write_alone and self._contest.should_open_turn:
                return await self._open_turn(to_bytes(value), forms)
            with self._contest.competing():
                return await put_under_lww(put, forms)
        if is_exact and not current.found:
            return await put_with_optional_condition(put, forms)
        return await put(plain, internal)

    async def _open_turn(self, value: bytes, forms: OptionalCondition) -> WriteResult:
        """Writes a value together with the changes of the next updates in the queue."""
        turn = SharedTurn(self._network, forms, self._options, self._contest.open_seconds)
        share = turn.add(value, self._rereads.is_last)
        turn.start(self._target.put)
        return await self._await_share(turn, share)

    def _may_join(self, turn: SharedTurn) -> bool:
        return not self._must_write_alone and turn.accepts(self._options, self._change_seconds)

    async def _join_turn(self, turn: SharedTurn) -> WriteResult:
        """An attempt that takes its value from a shared turn instead of a read."""
        try:
            with self._contest.changing():
                value = to_bytes(await resolved(self._change(turn.current())))
        except Exception:
            # The error counts only if the changes before it are stored.
            await self._await_share(turn, turn.add(None, self._rereads.is_last))
            self._has_no_value = True
            raise
        return await self._await_share(turn, turn.add(value, self._rereads.is_last))

    async def _await_share(self, turn: SharedTurn, share: Share) -> WriteResult:
        """Lets the next update join, and returns the outcome of the attempt."""
        self._contest.pass_front(turn)
        try:
            result = await turn.result_for(share)
        except DynamoError as error:
            if has_key_changed(error) or (error.maybe_stored and share.value is not None):
                raise
            self._must_write_alone = True
            raise TurnMissedError from error
        self._rereads.has_dropped_condition = turn.has_dropped_condition
        return result

    async def _read(self) -> Reply:
        """Reads the key.

        If that fails after a lost turn, the last attempt uses the value of any one primary, because the
        update's own value lacks all changes since its previous read.
        """
        options = self._options
        try:
            return await self._target.read(self._rereads.quorum(options.get("r")), options.get("sloppy"))
        except DynamoError as error:
            if error.status != 503 or not self._overwrite or not self._contest.has_lost:
                raise
        self._rereads.is_exhausted = True
        return await self._target.read(1, False)

    async def run_once(self, is_undecided: bool = False) -> WriteResult:
        """Like run, for the caller's idempotency key. With is_undecided, it may be stored already."""
        first_attempt = parse_first_attempt(self._options.get("first_attempt")) or time.time()
        self._rereads.needs_quorum = True  # a read that is behind would only lose the vote
        try:
            return await self.run()
        except Exception as error:
            if self._has_no_value or _is_value_refused(error):
                failure = await self._look_up_key()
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
        options: UpdateOptions = {**self._options, "first_attempt": first_attempt}
        again = partial(Update, self._target, self._change, self._merge, options)
        raise UndecidedError(cause, lambda: self._network.call(again().run_once(True))) from cause

    def _with_callers_key(self, write: WriteOptions) -> WriteOptions:
        """Adapts the options of a conditional write."""
        return {
            **write,
            "context": None,
            "idempotency_key": self._options.get("idempotency_key"),
            "first_attempt": self._options.get("first_attempt"),
            # Without a context, the node reads the attributes that the put keeps.
            "r": self._rereads.quorum(write.get("r")),
            "sloppy": False,  # gets a vote whatever N and W are
        }

    async def _look_up_key(self) -> DynamoError | None:
        """Sends a write whose conditions contradict each other, so that it never takes effect.

        Returns None if the idempotency key is unused, and otherwise the error, which is
        idempotency_key_reused if it has a receipt. The write is a delete, because a put needs a valid value.
        """
        never = WriteOptions(w=self._options.get("w"), if_match="*", if_absent=True)
        try:
            await self._target.delete(self._with_callers_key(never))
        except DynamoError as error:
            if not has_key_changed(error):
                return error
        return None


def _is_value_refused(error: Exception) -> bool:
    """Reports whether a node has refused the value of a put, which it does before it looks for a receipt."""
    return isinstance(error, DynamoError) and (error.code == "value_refused" or error.status == 413)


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


async def _merge_siblings(value: Value, merge: Merge | None) -> Value:
    if not value.siblings:
        return value
    if merge is None:
        raise ConflictError(value)
    newest = max(value.siblings, key=lambda sibling: (not sibling.deleted, sibling.time))
    data = to_bytes(await resolved(merge(value.siblings)))
    return replace(value, _data=data, siblings=[], content_type=newest.content_type, meta=newest.meta)
