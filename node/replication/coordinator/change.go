package coordinator

import (
	"fmt"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// change is a write request with its context decoded and its class decided; see write.identify.
type change struct {
	WriteRequest
	class
	// clientContext is the decoded form of Token.
	clientContext causal.Token
	// id identifies the write in its version and in its receipt. All attempts of a request have the same.
	id causal.WriteID
	// forgottenMs is replay.Write.ForgottenMs for a write with deletesAll.
	forgottenMs uint64
	// seemsFirstAttempt is true if the client has stated no RetryAge. Only the node that has received the request knows.
	seemsFirstAttempt bool
	// isCompared is true once the coordinator has found an earlier request with the same id and body; see retry.go.
	isCompared bool
}

// identify decodes the request's context, classifies the write, and gives it its id. It returns the traits on which
// the class is based.
func (w *write) identify() (traits resolverTraits, err error) {
	t, err := w.c.decodeToken(w.p, w.Token)
	if err != nil {
		return traits, err
	}
	w.clientContext = t
	traits = w.resolverTraits()
	if w.class, err = classify(&w.WriteRequest, &t, &w.p, traits); err != nil {
		return traits, err
	}

	if w.Operation {
		w.id = w.operationKey(w.IdempotencyKey).WriteID()
		return traits, w.checkOperation()
	}
	if w.exact || w.keyed || w.conditional() {
		w.id = w.writeID(t)
	}
	if w.deletesAll && !w.late { // a late retry hopes for a log that reaches beyond the horizon
		w.forgottenMs = w.Value.TimeMs - min(w.Value.TimeMs, uint64(w.c.settings.Limits.SettleAfter.Milliseconds()))
	}
	if !w.exact && t.Kind == causal.TokenDetached {
		// The keyspace's ancestors option was turned off after the token was issued. The client has
		// seen only its own write, so it may supersede only that.
		w.clientContext = plainToken(causal.Basis{Dots: causal.DotsOf(t.Written)})
	}
	return traits, nil
}

// resolverTraits asks the merger what classify must know.
func (w *write) resolverTraits() resolverTraits {
	merger := w.c.settings.Merger
	traits := resolverTraits{mergesExactly: merger.Exact(w.p.Policy)}
	if traits.mergesExactly && w.putsBlindly(&w.clientContext) && merger.StaysExact(w.p.Policy) {
		needsContext, isKnown := w.c.needsContext(&w.p)
		traits.mayNeedContext = needsContext || !isKnown
	}
	return traits
}

// setToken gives the write a context that this node has made for it. That changes its class: a
// delete now knows what it deletes, so only a condition still needs the key's value.
func (ch *change) setToken(token string) {
	ch.Token = token
	ch.deletesCurrent = false
	if ch.kind == kindDelete {
		ch.quorum = quorumUnneeded
	}
}

// setReaderContext gives a write the context of a client that has read o and received shown.
func (c *Coordinator) setReaderContext(p requestPlan, ch *change, o causal.Object, shown Response) (err error) {
	if !ch.exact {
		ch.clientContext = plainToken(causal.Basis{Context: o.Context})
		return nil
	}
	// Sealing and opening the token gives it a nonce and a size limit, as a client's token has.
	ch.setToken(c.encodeToken(p, exactToken(p.Visible(o), shown), o))
	ch.clientContext, err = c.decodeToken(p, ch.Token)
	if ch.IdempotencyKey == "" {
		ch.id = ch.clientContext.WriteID("", ch.Value)
	}
	return err
}

func (ch change) hasExactContext() bool { return ch.exact && ch.clientContext.Exact() }

// replayWrite returns a put or delete in the form that package replay takes.
func (w *write) replayWrite() replay.Write {
	ch := &w.change
	return replay.Write{
		ID: ch.id, Token: ch.clientContext, Value: ch.Value, Keyed: ch.IdempotencyKey != "", Flags: ch.flags | w.orderFlag(),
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
