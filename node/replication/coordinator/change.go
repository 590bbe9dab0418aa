package coordinator

import (
	"errors"
	"fmt"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// change is a write request with its context decoded and its kind decided; see write.classify.
type change struct {
	WriteRequest
	// clientContext is the decoded form of Token.
	clientContext causal.Token
	kind          writeKind
	// exact is true if the write is stored with an id and a base, for exact merges.
	exact bool
	// keyed is true if the write leaves a receipt, usually because it has an idempotency key.
	keyed bool
	// flags are those of an exact put. The node that has received the request decides them; see flags.go.
	flags causal.WriteFlags
	// deletesAll is true for an exact delete whose client has sent no context; see delete.go.
	deletesAll bool
	// forgottenMs is replay.Write.ForgottenMs for such a delete.
	forgottenMs uint64
	// late is true for a retry from beyond the horizon; see lateretry.go.
	late bool
	// seemsFirstAttempt is true if the client has stated no RetryAge. Only the node that has received the request knows.
	seemsFirstAttempt bool
	// id identifies the write in its version and in its receipt. All attempts of a request have the same.
	id causal.WriteID
	// isCompared is true once the coordinator has found an earlier request with the same id and body; see retry.go.
	isCompared bool
}

// deletesCurrent reports whether the request is a delete that still needs a context. It then deletes the
// versions that a quorum read finds; see setDeleteContext.
func (ch change) deletesCurrent() bool { return ch.Value.Deleted && ch.Token == "" && !ch.Operation }

func (ch change) isPutWithoutContext() bool {
	return !ch.Operation && !ch.Value.Deleted && ch.clientContext.Kind == causal.TokenNone
}

func (ch change) hasExactContext() bool { return ch.exact && ch.clientContext.Exact() }

// conditional reports whether the write has a condition. A correction always has one; see correction.go.
func (ch change) conditional() bool {
	return ch.requiresETag() || ch.IfNoneMatch || ch.IfModifiedBeforeMs != 0 || ch.correction != nil
}

// namesState reports whether the write has a condition that holds for one state of the key only. Any
// condition does, except "If-Match: *".
func (ch change) namesState() bool { return ch.conditional() && ch.IfMatch != "*" }

// replayWrite returns a put or delete in the form that package replay takes.
func (ch change) replayWrite() replay.Write {
	return replay.Write{
		ID: ch.id, Token: ch.clientContext, Value: ch.Value, Keyed: ch.IdempotencyKey != "", Flags: ch.flags,
		RefuseIfGone: ch.RefuseIfGone, MarkIfGone: ch.MarkIfGone, ForgottenMs: ch.forgottenMs,
	}
}

// holdsValue reports whether Value is a value of the key, and not the input of an update function.
func (r WriteRequest) holdsValue() bool { return !r.Operation || r.Base != nil }

func checkSize(p requestPlan, req WriteRequest) error {
	n := len(req.Value.Bytes)
	if req.Base != nil {
		n = max(n, len(req.Base.Bytes))
	}
	switch {
	case req.holdsValue() && n > p.Keyspace.MaxValueBytes:
		return &problem.Error{Code: problem.TooLarge, Detail: fmt.Sprintf("the value has %d bytes; max_value_bytes of keyspace %s is %d", n, p.Keyspace.Name, p.Keyspace.MaxValueBytes)}
	case !req.holdsValue() && n > OperationLimit(p.Keyspace.MaxValueBytes):
		return &problem.Error{Code: problem.TooLarge, Detail: fmt.Sprintf("the operation has %d bytes, the limit is %d", n, OperationLimit(p.Keyspace.MaxValueBytes))}
	}
	return nil
}

// OperationLimit returns the maximum size of an operation in a keyspace with the given max_value_bytes.
func OperationLimit(maxValueBytes int) int { return max(maxValueBytes, MaxOperationBytes) }

var errOperationContext = errors.New("the context of an operation is valid only for the next operation; read the key, or use return=value")

// classify decodes the request's context, and sets the other fields of w.change.
// Every node that gets the write classifies it again.
func (w *write) classify() error {
	c := w.c
	t, err := c.decodeToken(w.p, w.Token)
	if err != nil {
		return err
	}
	w.clientContext = t
	if w.conditional() || w.IdempotencyKey != "" {
		w.keyed = w.IdempotencyKey != ""
		if !w.Operation {
			w.id = w.writeID(t)
		}
	}
	switch {
	case w.conditional():
		w.kind = kindConditional
	case w.Operation:
		w.kind = kindOperation
	default:
		w.kind = kindDirect
	}

	// A context of exact merges makes the write exact even if the resolver has changed since the read.
	wantsExact := c.settings.Merger.Exact(w.p.Policy) || (t.Exact() && w.p.Policy.Remembers)
	switch {
	case w.Operation:
		w.exact = true
		w.id = w.operationKey(w.IdempotencyKey).WriteID()
		return w.checkOperation()
	case t.Kind == causal.TokenOperation:
		return badContext(errOperationContext)
	case wantsExact:
		// An expired context is accepted here, because the version log may still have its history.
		w.exact = true
		w.id = w.writeID(t)
		w.deletesAll = w.deletesCurrent() && w.correction == nil
		if w.deletesAll && !w.late { // a late retry hopes for a log that reaches beyond the horizon
			w.forgottenMs = w.Value.TimeMs - min(w.Value.TimeMs, uint64(c.settings.Limits.SettleAfter.Milliseconds()))
		}
		if w.needsAbsence() {
			w.kind = kindCreate
		}
	case t.Expired && w.late:
		// A replay would return a new context with the expired one in it.
		return retryTooLate()
	case t.Expired:
		return badContext(causal.ErrTokenExpired)
	case t.Kind == causal.TokenDetached:
		// The keyspace's ancestors option was turned off after the token was issued. The client has
		// seen only its own write, so it may supersede only that.
		w.clientContext = plainToken(causal.Basis{Dots: causal.DotsOf(t.Written)})
	}
	return nil
}
