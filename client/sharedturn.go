package client

// A turn takes a read and a vote, so a long queue of updates is slow between distant nodes. Its members therefore
// share turns. The TypeScript and Python clients do the same.
//
// Ann, Bob and Cy wait to increment a counter. Ann reads 10, and opens a shared turn with her 11. She passes the front of
// the queue to Bob, who runs his function on the 11, and passes it to Cy. One put then writes Cy's 13 with the condition of
// Ann's read. It is sent when nobody else waits, the next update cannot join, or the time is up. It belongs to none of the
// calls, so that none fails because another has ended.
//
//   - If the put loses, all three have lost their turn. If it is refused for another reason, each goes on alone, which
//     shows whose value was the cause.
//   - If Bob's function fails, Cy gets the 11. Bob gets his error only when the put has succeeded, because until then
//     the 11 may never count.
//   - If Bob's call ends before the put is sent, Ann and Cy start again. If it ends later, it is undecided.
//   - Only Cy gets the context and the ETag of the put. Ann and Bob have not seen the 13, so they get those of the read.
//     The ETag of a missing key would match again after a delete, so a turn that creates the key is not shared.

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net/http"
	"reflect"
	"sync"
	"time"

	"dynamo/node/problem"
)

// errTurnMissed makes an update start again, because a shared turn has not stored its change. Its caller never gets it.
var errTurnMissed = errors.New("the shared turn has not stored the change")

// sharedTurn is one put for several updates under lww. It is safe for concurrent use.
type sharedTurn struct {
	options UpdateOptions
	// base is the result of the read, with the attributes of the put.
	base           Value
	idempotencyKey string
	closesAt       time.Time
	// flush sends the put before closesAt, and cancel interrupts it.
	flush, cancel context.CancelFunc
	// sender runs the put. The last member to leave waits for it.
	sender sync.WaitGroup

	// Once isClosed is set, only members changes.
	mu struct {
		sync.Mutex
		isClosed bool
		// isSent means that the turn was closed for its put, and not by a member that has left.
		isSent bool
		// value is the result of the latest function that has succeeded, and changes is the number of those.
		value   []byte
		changes int
		members int
		// isLast means that a member will not try again. deadline is the earliest of all members, or zero.
		isLast   bool
		deadline time.Time
	}

	// The fields after done are valid when it is closed.
	done                chan struct{}
	result              Result
	err                 error
	hasDroppedCondition bool
}

// share is the part of one update in a shared turn.
type share struct {
	turn *sharedTurn
	// value and err are the result of the update's function.
	value []byte
	err   error
	// position counts the turn's changes up to this one.
	position int
}

// openTurn writes a value together with the changes of the next updates in the queue.
func (u *update) openTurn(ctx context.Context, pinned *Client, value []byte, forms optionalCondition) (Result, error) {
	if ctx.Err() != nil {
		return Result{}, notWrittenError{ctx.Err()}
	}
	t := &sharedTurn{options: u.options, base: forms.read, closesAt: u.contest.closingTime(), done: make(chan struct{})}
	t.idempotencyKey = forms.plain.IdempotencyKey
	t.base.ContentType = forms.plain.ContentType
	t.base.Meta = maps.Clone(*forms.plain.Meta)
	// The put may outlive this call, so it must not use the call's memory.
	forms.rereads = new(u.rereads)
	forms.plain.Meta = &t.base.Meta
	forms.conditional.Meta = &t.base.Meta
	if t.options.Meta != nil {
		t.options.Meta = &t.base.Meta
	}
	var detached, open context.Context
	detached, t.cancel = context.WithCancel(context.WithoutCancel(ctx))
	open, t.flush = context.WithDeadline(detached, t.closesAt)

	s := t.add(ctx, value, nil, u.rereads.isLast())
	keyspace, key := u.keyspace, u.key
	t.sender.Go(func() {
		defer close(t.done)
		<-open.Done()
		if !t.close(true) {
			t.err = errTurnMissed
			return
		}
		forms.rereads.isExhausted = t.mu.isLast
		forms.deadline = t.mu.deadline
		t.result, t.err = pinned.putUnderLWW(detached, keyspace, key, t.mu.value, forms)
		t.hasDroppedCondition = forms.rereads.hasDroppedCondition
	})
	return u.awaitShare(ctx, s)
}

// mayShare reports whether the update may be part of a turn that closes at the given time.
func (u *update) mayShare(closesAt time.Time) bool {
	hasTime := u.contest.deadline.IsZero() || closesAt.Before(u.contest.deadline)
	return hasTime && !u.contest.isKeyed && !u.mustWriteAlone
}

// mayJoin reports whether the update fits into t, and its function is likely to end in time.
func (u *update) mayJoin(t *sharedTurn) bool {
	own, other := u.options, t.options
	own.Merge = nil // the siblings are merged already
	other.Merge = nil
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.mu.isClosed && u.mayShare(t.closesAt) && u.changeTime < time.Until(t.closesAt) && reflect.DeepEqual(own, other)
}

// joinTurn is an attempt that takes its value from t instead of a read.
func (u *update) joinTurn(ctx context.Context, t *sharedTurn) (Result, error) {
	current := t.base
	current.Meta = maps.Clone(current.Meta)
	t.mu.Lock()
	current.Bytes = bytes.Clone(t.mu.value)
	t.mu.Unlock()
	_, value, err := u.newValue(current)
	if ctx.Err() != nil {
		return Result{}, notWrittenError{ctx.Err()}
	}
	s := t.add(ctx, value, err, u.rereads.isLast())
	if s == nil {
		return Result{}, errTurnMissed
	}
	return u.awaitShare(ctx, s)
}

// awaitShare lets the next update join, and returns the outcome of the attempt.
func (u *update) awaitShare(ctx context.Context, s *share) (Result, error) {
	t := s.turn
	u.contest.passFront(t)
	defer t.leave()
	select {
	case <-t.done:
	case <-ctx.Done():
		if s.err != nil || !t.close(false) {
			return Result{}, notWrittenError{ctx.Err()}
		}
		return Result{}, s.undecided(ctx.Err())
	}
	u.rereads.hasDroppedCondition = t.hasDroppedCondition && t.err == nil
	switch {
	case t.needsNewRead():
		return Result{}, t.err
	case s.err != nil && t.err == nil:
		return Result{}, notWrittenError{s.err}
	case s.err == nil && (t.err == nil || MaybeStored(t.err)):
		return s.ownOutcome(t.result, t.err)
	}
	u.mustWriteAlone = true
	return Result{}, errTurnMissed
}

// add makes an update a member, with the result of its function. It returns nil if the turn is closed.
func (t *sharedTurn) add(ctx context.Context, value []byte, err error, isLast bool) *share {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.isClosed {
		return nil
	}
	t.mu.members++
	t.mu.isLast = t.mu.isLast || isLast
	if deadline, ok := ctx.Deadline(); ok && (t.mu.deadline.IsZero() || deadline.Before(t.mu.deadline)) {
		t.mu.deadline = deadline
	}
	if err == nil {
		t.mu.value = bytes.Clone(value)
		t.mu.changes++
	}
	return &share{turn: t, value: t.mu.value, err: err, position: t.mu.changes}
}

// close reports whether the put is sent. The first call decides that.
func (t *sharedTurn) close(shouldSend bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.isClosed {
		t.mu.isClosed = true
		t.mu.isSent = shouldSend
		t.flush()
	}
	return t.mu.isSent
}

func (t *sharedTurn) leave() {
	t.mu.Lock()
	t.mu.members--
	isEmpty := t.mu.members == 0
	t.mu.Unlock()
	if isEmpty {
		t.cancel()
		t.sender.Wait()
	}
}

func (t *sharedTurn) isDone() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// needsNewRead reports whether a turn that is done has stored nothing, but another one might succeed.
func (t *sharedTurn) needsNewRead() bool {
	return errors.Is(t.err, errTurnMissed) || errors.Is(t.err, errConditionUnavailable) || hasKeyChanged(t.err)
}

// ownOutcome adapts the outcome of the put, so that it covers no later change of the turn.
func (s *share) ownOutcome(r Result, err error) (Result, error) {
	if undecided, ok := errors.AsType[*UndecidedError](err); ok {
		own := *undecided
		own.repeat = new(func(ctx context.Context) (Result, error) { return s.ownOutcome(undecided.Retry(ctx)) })
		return Result{}, &own
	}
	if s.position < s.turn.mu.changes {
		r.Context = s.turn.base.Context
		r.ETag = s.turn.base.ETag
	}
	if r.Value != nil {
		r.Value = new(*r.Value)
		r.Value.Bytes = bytes.Clone(s.value)
		r.Value.Meta = maps.Clone(r.Value.Meta)
		r.Value.Context = r.Context
		r.Value.ETag = r.ETag
	}
	return r, err
}

// undecided returns the error of a call that has ended during the put.
func (s *share) undecided(cause error) error {
	return &UndecidedError{IdempotencyKey: s.turn.idempotencyKey, Err: cause, repeat: new(s.retry)}
}

func (s *share) retry(ctx context.Context) (Result, error) {
	t := s.turn
	select {
	case <-t.done:
	case <-ctx.Done():
		return Result{}, s.undecided(ctx.Err())
	}
	if undecided, ok := errors.AsType[*UndecidedError](t.err); ok {
		return s.ownOutcome(undecided.Retry(ctx))
	}
	if t.needsNewRead() || (t.err != nil && !MaybeStored(t.err)) {
		const detail = "the change was not stored; call Update again"
		return Result{}, &Error{Status: http.StatusPreconditionFailed, Code: string(problem.PreconditionFailed), Detail: detail}
	}
	return s.ownOutcome(t.result, t.err)
}
