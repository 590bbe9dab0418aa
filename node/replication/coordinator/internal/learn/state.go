package learn

import (
	"context"
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/schema"
)

// State is a write in progress on this node, with what the node has learned about its key. It belongs to one goroutine.
//
// A State lives on the stack. Code that keeps any part of it, such as a closure or a queue, must keep a copy: a pointer
// would move every write to the heap. TestPlainPutAllocations checks this.
type State struct {
	Ctx  context.Context
	Plan plan.Request
	classify.Change

	// HintFor is empty if this node coordinates the write as a primary. Otherwise this node is a
	// fallback, and stores the write as a hint for the primary HintFor.
	HintFor string
	// Known is this node's copy, joined with what other replicas have sent. It is zero until the write needs it.
	// HasFreshCopy saves reading the copy again, and is cleared when the write waits.
	Known        causal.Object
	HasFreshCopy bool
	// Busy means that the key needed its queue when this node began to coordinate the write.
	Busy bool
	// Partial is Findings.Partial of a step that the write has taken outside the queue.
	Partial bool
	// IsLookedUp means that the write's batch has looked for its receipt.
	IsLookedUp bool
	// LacksModule means that this node has received the write from a client before it had loaded the resolver; see
	// accept/pendingmodule.go.
	LacksModule bool
}

// ReplayWrite returns a put or delete in the form that package replay takes.
func (w *State) ReplayWrite() replay.Write {
	ch := &w.Change
	return replay.Write{
		ID: ch.ID, Token: ch.ClientContext, Value: ch.Value, Keyed: ch.IdempotencyKey != "", Flags: ch.Flags | w.OrderFlag(),
		RefuseIfGone: ch.RefuseIfGone, MarkIfGone: ch.MarkIfGone, RefuseIfExpired: ch.RefuseIfExpired, ForgottenMs: ch.ForgottenMs,
		DefaultExpiresMs: w.defaultDeadline(),
	}
}

// defaultDeadline returns the deadline that the keyspace's ttl gives a value which the write creates, or 0.
func (w *State) defaultDeadline() uint64 {
	if w.Plan.Keyspace.TTL <= 0 {
		return 0
	}
	return w.Value.TimeMs + uint64(w.Plan.Keyspace.TTL.Milliseconds())
}

// NeedsTombstone reports whether a delete without a context is stored although it has found no version. Without its receipt, a
// retry would delete a later value. And an earlier write may be on a node that cannot be reached.
func (w *State) NeedsTombstone(unreachable func(node string) bool) bool {
	removesEarlier := w.DeletesAll && w.OrderFlag().Has(causal.AsRequest)
	return w.Keyed || (removesEarlier && slices.ContainsFunc(w.Plan.List, unreachable))
}

// ExcludesPlainWrites reports whether the key's queue of writes without a vote must stand still during the round of
// this write. An operation beside the round would undo an exact delete. A correction must exclude all conditional
// writes, which run in that queue if the keyspace gives them no vote.
func (w *State) ExcludesPlainWrites() bool {
	if w.Correction != nil {
		return !plan.VotesByDefault(&w.Plan)
	}
	return w.Exact && w.Value.Deleted
}

// OrderFlag returns the flags that the node which stores a write adds to those of its class. A redo gets none, because it
// makes up for earlier merges. A fork in time order must therefore keep its value.
func (w *State) OrderFlag() causal.WriteFlags {
	if isRedo := w.Correction != nil && !w.Correction.Revert; isRedo || w.Plan.Unordered {
		return 0
	}
	if !w.Plan.View.Allows(schema.Format9) {
		return causal.InTimeOrder
	}
	return causal.InTimeOrder | causal.AsRequest
}
