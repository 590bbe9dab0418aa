package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
	"dynamo/resolver"
)

// update plans an operation. The error is the answer to its client.
func (g *commitGroup) update(e *Entry) (replay.Planned, error) {
	ch := e.Change
	if err := g.checkRead(ch); err != nil {
		return replay.Planned{}, err
	}
	if !g.planner.Deferred().Empty() && g.p.Strict() {
		return replay.Planned{}, g.refuseUnreachable() // the current value lacks the deferred writes
	}
	id := ch.IdempotencyKey
	if id == "" {
		id = g.newOperationID()
	}
	var doc *causal.Document
	var request *causal.Request
	own := ownAttributes(ch, g.p.NowMs)
	if ch.Base == nil {
		request = &causal.Request{Value: own, ID: id, NeedsValue: ch.RefuseIfGone || ch.MarkIfGone || ch.RequiresETag()}
	} else {
		doc = &causal.Document{Base: *ch.Base, Value: ch.Value, Resolver: causal.ResolverTag(g.p.Policy.Module[:])}
	}
	planned, err := g.planner.Update(replay.Operation{
		Key:        g.recordedKey(ch, id),
		Idempotent: ch.IdempotencyKey != "",
		InMinority: g.partial,
		After:      ch.ClientContext,
		TimeMs:     ch.Value.TimeMs,
		OriginMs:   g.originMs(ch),
		Flags:      operationFlags(ch) | e.OrderFlag(),
		// add does not call update for an operation whose receipt it has found.
		NoReceipt: ch.Keyed,
		// Of two operations with the same ETag only one may succeed, so even one without an effect must
		// change the ETag.
		Always:  ch.NamesState,
		OwnTime: ch.IsFromDevice(),
		Adds:    func(current causal.Value) bool { return g.addsToSums(ch, current) },
		Apply: func(current causal.Value) (causal.Value, error) {
			if doc != nil {
				doc.FoundExpired = g.p.HasExpired(current)
				ch.Value.TimeMs = g.timeOfDocument(ch, current)
				doc.Value.TimeMs, doc.OrderMs = ch.Value.TimeMs, orderMs(ch, current)
			}
			return g.apply(e.Ctx, ch, id, current)
		},
		Request:          request,
		Document:         doc,
		DefaultExpiresMs: own.ExpiresMs,
	})
	if err != nil {
		return planned, g.operationRefusal(err)
	}
	return planned, nil
}

// timeOfDocument returns the time with which a change document is merged into the current value. In time order it is the
// newer side, even if a write that the queue has run before it has a later time.
func (g *commitGroup) timeOfDocument(ch classify.Change, current causal.Value) uint64 {
	if g.p.Unordered {
		return ch.Value.TimeMs
	}
	return max(ch.Value.TimeMs, current.TimeMs+1)
}

// hasMinorityAttempt reports whether the first attempt of a repeated operation may have run without a majority.
// Its client has missed the mark on that response.
func hasMinorityAttempt(e *Entry, written replica.Written) bool {
	if e.hasStoredAttempt() {
		return e.receipt.Dot.Actor.InMinority()
	}
	if v := findVersion(written, e.ID); v != nil {
		return v.Dot().Actor.InMinority()
	}
	return slices.ContainsFunc(written.Object.Context, func(s causal.Seen) bool { return s.Actor.InMinority() })
}

// operationRefusal is the answer to an operation that the planner has refused with err.
func (g *commitGroup) operationRefusal(err error) error {
	_, fromApply := errors.AsType[*problem.Error](err)
	switch {
	case fromApply, errors.Is(err, replay.ErrLong):
		return err
	case conflict.IsTransient(err):
		return problems.ResolverNotReady(err)
	case errors.Is(err, replay.ErrReplicaBehind) || g.planner.Unreachable(err):
		return g.refuseUnreachable()
	case errors.Is(err, replay.ErrOperationTooOld):
		return &problem.Error{Code: problem.Conflict, Detail: err.Error()}
	}
	g.qs.Stats.Unmerged.Add(1)
	if failure, ok := errors.AsType[*conflict.Failure](err); ok {
		g.qs.Viewer.NoteFailedMerge(&g.p, g.p.Visible(g.snapshot).WithoutMarkers(), failure.Code)
	}
	return &problem.Error{
		Code:   problem.Conflict,
		Detail: fmt.Sprintf("the key has siblings that are not merged (%v); read them and write with that context", err),
	}
}

// newOperationID generates a NAME/NUMBER id for an operation without an idempotency key. Resolvers
// may keep a counter for each name, so a name may be reused only on a value that includes all
// earlier operations under it. A name derived from the local replica's actor guarantees that.
func (g *commitGroup) newOperationID() string {
	if g.operationName == "" {
		name := g.qs.RandN(math.MaxUint64)
		actor := g.proposalActor
		if !g.p.Voted {
			actor = g.qs.Local.Actor(g.p.Target, g.hintFor)
		}
		// A step of a long merge may not have reached this replica's own operations yet, so it keeps the
		// random name.
		if !actor.IsZero() && !g.isStep {
			name = causal.ParseOperationKey(string(causal.AppendActor(nil, actor)) + "/0").Client
		}
		g.operationName = strconv.FormatUint(name, 36)
	}
	return g.operationName + "/" + strconv.FormatUint(g.qs.Tokens.NextNumber(), 10)
}

// apply checks the conditions of an operation, and returns its result on the current value. ctx is that of
// its request, so the operation does not wait for a merge slot, or run, after its client has left.
func (g *commitGroup) apply(ctx context.Context, ch classify.Change, id string, current causal.Value) (value causal.Value, err error) {
	shownVersions := g.p.Visible(g.snapshot).Without(g.planner.Deferred())
	if g.planner.Changed() {
		shownVersions = causal.Object{} // no client has an ETag of the drafts
	}
	if g.p.HasExpired(current) {
		current = causal.Value{Deleted: true}
	}
	if ch.RefuseIfGone {
		if err := g.checkNotGone(current); err != nil {
			return value, err
		}
	}
	var shown view.Response
	if !current.Deleted {
		shown.Value = &current
	}
	if err := view.CheckConditions(g.p, ch.Write, view.WithoutIdleTombstones(g.p, ch.Write, shownVersions, &current), shown); err != nil {
		return value, err
	}
	switch {
	case ch.StoredMs != 0:
		value, err = g.resend(ch, current)
	case ch.Base != nil:
		value, err = g.planner.Rebase(current, *ch.Base, ch.Value)
	default:
		value, err = g.qs.Merger.Update(ctx, g.p.Policy, g.p.Target.Key, current, ch.Value, id)
	}
	f, failed := errors.AsType[*conflict.Failure](err)
	switch {
	case err == nil && !g.knowsValue() && !g.isAddition(ctx, ch, id, current, value):
		return value, valueUnknown()
	case err == nil:
		value = withAttributes(ch, value, current, g.p.NowMs)
		return value, g.checkResultQuota(&ch.Write, current, value)
	case !failed || f.Transient():
		return value, err
	case f.Code == string(resolver.CodeOversize):
		return value, &problem.Error{Code: problem.TooLarge, Detail: "the result exceeds max_value_bytes: " + f.Detail}
	case !g.knowsValue():
		return value, valueUnknown() // the operation may succeed on the whole value
	}
	return value, &problem.Error{Code: problem.OperationRefused, Detail: explainRefusal(f.Detail, current, ch.Value)}
}

// checkNotGone refuses an operation on a key without a value. Unlike "If-Match: *", it needs no vote: the operation
// takes its turn in the queue through which deletes pass (delete.go), and its read includes each one that a majority
// has stored. A client gives up its edit after the refusal, so that must not come from a part of the key's state.
func (g *commitGroup) checkNotGone(current causal.Value) error {
	switch {
	case !current.Deleted && g.knowsValue():
		return nil
	case g.partial:
		return &problem.Error{
			Code: problem.QuorumUnmet, Retryable: true,
			Detail: "too few primaries have answered to tell whether the key has a value; repeat the request through another node or later",
		}
	case !g.planner.Deferred().Empty():
		return g.refuseUnreachable()
	}
	return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key has no value"}
}

// explainRefusal names the cause if a resolver for JSON has failed to parse the stored value. Its own
// message gives only a position, such as "stored value, byte 1: a key is missing". A resolver is taken to
// be for JSON if the operation is.
func explainRefusal(message string, current, operation causal.Value) string {
	blamesValue := !current.Deleted && strings.HasPrefix(message, "stored value")
	if blamesValue && json.Valid(operation.Bytes) && !json.Valid(current.Bytes) {
		return fmt.Sprintf("the stored value is not valid JSON (%s); replace it, as with \"dynamo kv put --replace\"", message)
	}
	return message
}

// overdueMarginMs puts a deadline so far into the past that nodes whose time is a little behind agree that it has passed.
const overdueMarginMs = 1000

// ownAttributes returns the operation with the attributes that it sets, or gives to a value that it creates. nowMs is the time
// at which deadlines are evaluated.
func ownAttributes(ch classify.Change, nowMs uint64) causal.Value {
	own := ch.Value
	if ch.IsOverdue() {
		own.ExpiresMs = nowMs - overdueMarginMs
	}
	return own
}

// withAttributes gives the result of an operation the deadline and metadata of the request or, where
// that has none, those of the current value.
func withAttributes(ch classify.Change, result, current causal.Value, nowMs uint64) causal.Value {
	if ch.IsOverdue() && !current.Deleted {
		return replay.WithAttributes(result, current, ch.Value, operationFlags(ch)&^causal.KeepsDeadline)
	}
	return replay.WithAttributes(result, current, ownAttributes(ch, nowMs), operationFlags(ch))
}

// operationFlags returns the flags for the result of an operation; see withAttributes.
func operationFlags(ch classify.Change) (flags causal.WriteFlags) {
	if ch.KeepDeadline {
		flags |= causal.KeepsDeadline
	}
	if len(ch.Value.Metadata) == 0 {
		flags |= causal.KeepsMetadata
	}
	return flags
}

// recordedKey returns the key under which the object has, or will have, an operation.
//
// If the first attempt of inv/007 ran before format 4, the object has it as inv/7. But inv/7 may also be
// another operation, from after the upgrade. Only that one has left a receipt, which tells them apart.
func (g *commitGroup) recordedKey(ch classify.Change, id string) causal.OperationKey {
	key := ch.OperationKey(id)
	if !classify.MayBePadded(id) {
		return key
	}
	unpadded := causal.ParseOperationKey(id)
	if key == unpadded {
		return key
	}
	_, hasReceipt := g.receipts[unpadded.WriteID()]
	applied, _ := g.snapshot.Operations().Lookup(unpadded)
	if applied && !hasReceipt {
		return unpadded
	}
	return key
}
