package queue

// A commit group is the entries that a key's queue stores together. They share the costs that limit the
// rate of one key: a quorum read, a merge of its siblings, a sync and a replication. runGroup has the steps:
//
//  1. readOwnCopy and takeSnapshot take a snapshot of the key: this node's copy, joined with those of other
//     replicas if needed (groupread.go).
//  2. mergeSiblings merges the snapshot's siblings into one current value.
//  3. addAll plans one entry after the other. Each becomes a draft, a version that has no dot yet, and
//     the next entry sees its effect.
//  4. commit stores the drafts with one update, replicates it, and answers the entries.
//
// A group of conditional writes with a vote also runs a Paxos round: Prepare in step 1, and the other steps
// of the round in step 4. condition.go has an example.
//
// Invariants:
//
//   - Steps 1 to 3 hold no lock and store none of the group's writes. A write that is stored directly
//     meanwhile becomes a sibling of the group's result, and the next merge includes it.
//   - An entry that is refused leaves the drafts unchanged, so it does not affect the others.
//   - No entry succeeds before W replicas have the object. That includes a retry, which adds no draft.
//
// Example: a counter is 5, and the queue has the operations +1 and +2, and a retry of the same +1. The
// group makes the drafts 6 and 8. The retry finds the receipt of the first entry and adds nothing. One
// update stores both versions, and the three clients get 6, 8 and 6.

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"dynamo/internal/fair"
	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/base/reqtrace"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/record"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/rounds"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
)

const (
	// A commit group takes no more entries once one has waited for maxGroupTime, or when its values reach maxGroupBytes.
	maxGroupTime  = 100 * time.Millisecond
	maxGroupBytes = 4 << 20
	// replicationWait is how long a queue waits for a group's quorum before it starts the next group.
	// Waiting makes groups larger; the limit keeps a slow replica from blocking the key.
	replicationWait = 50 * time.Millisecond
)

// commitGroup is a group of queue entries that are planned on one snapshot and stored together.
type commitGroup struct {
	qs      *Queues
	ctx     context.Context
	p       plan.Request
	hintFor string

	// snapshot is the key's state on which the entries are planned.
	snapshot causal.Object
	// ownHash is the hash of this node's copy, from which the snapshot has started.
	ownHash causal.Hash
	// memory is the group's share of Queues.memory.
	memory fair.Lease
	// ReadErr is the error of the quorum read. The snapshot may then lack acknowledged writes.
	readErr error
	// answers has the nodes that have answered that read. partial means that they, or those that have
	// looked for the receipts, are too few.
	answers []plan.Answer
	partial bool
	// IsLost means that the key had a value, of which no intact copy is left.
	isLost bool
	// receipts are those of earlier attempts, and of the group's own writes.
	receipts classify.ReceiptsByID
	// lacksRunReceipts means that findRunReceipts has failed.
	lacksRunReceipts bool

	// planner holds the drafts of exact writes.
	planner *replay.Planner
	// plain is the group's only new write, if that is a conditional write that is not exact.
	plain *replica.Write
	// accepted are the entries that commit answers.
	accepted []*Entry
	// closed means that the group takes no more entries.
	closed bool
	// isStep means that the group begins with a step of a long merge, and not with the whole value.
	isStep bool
	// operationName is the NAME in the ids of operations without an idempotency key; see newOperationID.
	operationName string

	// The remaining fields are used only if p.voted is set; see condition.go. round decides the group, and
	// proposalActor creates its dots.
	round         *rounds.Round
	proposalActor causal.Actor
	// refused are the entries whose errors wait for the end of the round.
	refused []refusedEntry
}

// remainder is the work that a commit group leaves for later ones.
type remainder struct {
	// unprocessed are the entries for which the group had no time or room.
	unprocessed []*Entry
	// merging means that the group has stored one step of a long merge. parked are the entries that
	// need the result of that merge.
	merging bool
	parked  []*Entry
}

// runGroup plans and stores entries, for which canShareGroup must be true. Each entry is either in the
// result or gets its answer, possibly after runGroup has returned.
func (qs *Queues) runGroup(entries []*Entry) remainder {
	first := entries[0]
	// The group may outlive its requests, so barriers must wait for the group itself.
	p := first.Plan
	p.Generation = qs.Flights.Extend(p.Generation)
	defer qs.Flights.End(p.Generation)
	// The same goes for their deadlines. A long merge still stores its checkpoint, for their retries.
	ctx, cancel := context.WithTimeout(qs.Work.Context(), view.CheckpointTimeout)
	defer cancel()

	if first.task == taskHold {
		first.finish(outcome.Outcome{}, nil)
		jobs.Pause(first.Ctx, first.holdLimit)
		return remainder{}
	}
	if first.task == taskCompleteRound {
		first.finish(outcome.Outcome{}, qs.Proposer.Complete(ctx, p.Plan))
		return remainder{}
	}
	g := &commitGroup{qs: qs, ctx: first.withUser(withTraces(ctx, entries)), p: p, hintFor: first.HintFor, receipts: classify.ReceiptsByID{}}
	if p.Voted && slices.ContainsFunc(entries, (*Entry).ExcludesPlainWrites) {
		if err := qs.holdPlainQueue(ctx, p, qs.holdLimit(entries)); err != nil {
			failAll(entries, err)
			return remainder{}
		}
	}
	if err := g.admit(qs.memory); err != nil {
		failAll(entries, err)
		return remainder{}
	}
	defer g.memory.Release()
	if p.Voted {
		g.round = qs.Proposer.Begin(ctx, p.Plan, g.timeout(entries))
		defer g.round.End()
		// If the group has any other entry, this node acts as the host of the key's queue.
		g.round.IsLocal = slicesx.All(entries, func(e *Entry) bool { return e.LocalRound })
	}
	if err := g.readOwnCopy(entries); err != nil {
		failAll(entries, err)
		return remainder{}
	}
	if p.Voted && g.tryShortRound(entries) {
		return remainder{}
	}
	incomplete, err := g.takeSnapshot(entries)
	if err != nil {
		failAll(entries, err)
		return remainder{}
	}
	g.createPlanner(entries, incomplete)
	g.isStep = !g.mergeSiblings()
	rest := g.addAll(entries)
	stored := g.commit()

	if g.isStep {
		qs.Stats.ReplaySteps.Add(1)
		// Continue the merge only if this step has stored its progress. Otherwise the next group would
		// start from the same state and repeat the same work.
		rest.merging = stored
	}
	if !rest.merging {
		// No further step follows, so the parked entries have nothing to wait for.
		failAll(rest.parked, problems.StillMerging())
		rest.parked = nil
	}
	return rest
}

// createPlanner creates the planner for the snapshot. incomplete is the result of takeSnapshot.
func (g *commitGroup) createPlanner(entries []*Entry, incomplete bool) {
	p := &g.p
	log := g.versionLog()
	log.Unanswered = incomplete
	log.Expected = expiredHeads(entries)

	// Evaluate expiry at a time that is later than that of any request in the group.
	g.p.NowMs = g.qs.Expiry.ExpiryMs()
	visible := g.p.Visible(g.snapshot)
	resolver := g.qs.Viewer.ResolverFor(g.ctx, p, visible)
	mergesExactly := g.qs.Merger.Exact(p.Policy)
	storesCheckpoints := mergesExactly && p.Policy.Lawful
	if storesCheckpoints {
		resolver = resolver.Wrapped(g.withLawCheck)
	}
	replayer := replay.New(visible, log, resolver)
	replayer.ExpiryMs = g.p.NowMs
	g.planner = replay.NewPlanner(replayer, replay.Options{
		Merge:       mergesExactly,
		Checkpoints: storesCheckpoints,
		KeepStale:   p.Keyspace.KeepStaleWrites,
		MaxSiblings: g.qs.Limits.MaxSiblings,
		// A write with a vote is never deferred, because the next condition would not see it.
		DeferWrites:    mergesExactly && !p.Voted,
		KeepsFragments: !p.Voted,
		CheckRoom:      func(siblings []causal.Version) error { return g.qs.Local.CheckRoom(p.Policy, siblings) },
		Pause:          g.stepTimer(entries, replayer),
		MarkLifetime:   g.qs.Limits.SettleAfter,
		NowMs:          uint64(g.qs.ClusterNow().UnixMilli()),
	})
}

// VersionLog returns the key's earlier versions, as far as any reachable node has logged them.
func (g *commitGroup) versionLog() *replicas.Log { return g.qs.Replicas.NewLog(g.ctx, &g.p.Plan) }

// expiredHeads returns the versions that the entries with an expired context have read. The logs may have dropped
// them, and one search for each entry would hold up the queue.
func expiredHeads(entries []*Entry) (heads causal.Dots) {
	for _, e := range entries {
		if e.ClientContext.Expired {
			heads = heads.Union(e.ClientContext.Heads)
		}
	}
	return heads
}

// withLawCheck wraps merge so that each merge without an ancestor is checked against the merge laws. A
// checkpoint permanently replaces the siblings, so it needs the same check as a collapse.
func (g *commitGroup) withLawCheck(merge causal.MergeFunc) causal.MergeFunc {
	return func(base causal.Ancestor, x, y causal.Version) (causal.Value, error) {
		v, err := merge(base, x, y)
		if err == nil && !base.Known && !g.qs.Verify(g.ctx, g.p.Policy, g.p.Target.Key, []causal.Version{x, y}) {
			return v, errors.New("the merge laws could not be confirmed on these values")
		}
		return v, err
	}
}

// mergeSiblings merges the snapshot's siblings. It reports false if it has done only one step of that.
func (g *commitGroup) mergeSiblings() (finished bool) {
	if g.snapshot.NeedsMerge() {
		g.qs.Stats.Merging.Add(1)
		defer g.qs.Stats.Merging.Add(-1)
	}
	return g.planner.Begin()
}

// addAll plans as many entries as the group has time and room for, and answers those that it refuses.
func (g *commitGroup) addAll(entries []*Entry) (rest remainder) {
	// commitAt is zero until an entry waits for the end of the group. Ending it earlier would help nobody, and the
	// next group would have to search the version logs again.
	var commitAt time.Time
	for i, e := range entries {
		if g.isStep && e.needsWholeValue() {
			rest.parked = append(rest.parked, e)
			continue
		}
		isDue := g.ctx.Err() != nil || (!commitAt.IsZero() && !calls.Now().Before(commitAt))
		// The first entry always runs, so that the queue makes progress.
		if i > 0 && (isDue || !g.hasRoomFor(e)) {
			rest.unprocessed = entries[i:]
			break
		}
		err := g.addInTurn(e)
		if err != nil && g.p.Voted && g.planner.Changed() {
			// The reason for the refusal may be an earlier draft, and the round may yet lose that. Plan the
			// entry again in the next group, on a decided state.
			rest.unprocessed = entries[i:]
			break
		}
		switch {
		case err == nil:
			g.accepted = append(g.accepted, e)
		case errors.Is(err, replay.ErrLong):
			rest.parked = append(rest.parked, e)
		case g.p.Voted:
			g.refused = append(g.refused, refusedEntry{e, err})
		default:
			e.finish(outcome.Outcome{}, err)
			continue
		}
		if commitAt.IsZero() {
			commitAt = calls.Now().Add(maxGroupTime)
		}
	}
	return rest
}

// hasRoomFor reports whether an entry may follow those that the group already has.
func (g *commitGroup) hasRoomFor(e *Entry) bool {
	if g.closed || g.planner.Bytes() >= maxGroupBytes {
		return false
	}
	// Drafts have no ETag, so a condition is checked on a stored state. The exception is an operation with
	// "If-Match: *", which only needs to know whether there is a value. Nor can the context of a delete name drafts.
	// A resent change reads the earlier ones from the log.
	needsStoredState := e.DeletesAll || e.StoredMs != 0 || (e.Conditional() && (!e.Operation || e.NamesState))
	return !needsStoredState || !g.planner.Changed()
}

// add plans one entry. The error is the answer to its client.
func (g *commitGroup) add(e *Entry) (err error) {
	defer func() { // as on a request's own goroutine, a panic fails only that request
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	e.receipt, e.replayed, err = e.FindReceipt(g.receipts)
	if err != nil {
		return err
	}
	if err := calls.CheckDeadline(e.Ctx); err != nil {
		return err
	}
	isStored := e.replayed && (e.Operation || e.hasStoredAttempt())
	if e.Late && !isStored {
		if err := g.checkLate(e); err != nil {
			return err
		}
	}
	switch {
	case e.wantsCheckpoint():
		// mergeSiblings has done the work.
	case isStored:
		// A retry adds nothing. If the first attempt of a put is in this group, the retry goes on to the
		// planner instead, which recognizes it and gives it the same draft.
	case g.isLost && (e.Operation || e.Conditional()):
		return valueLost(&g.p)
	case e.Operation:
		e.planned, err = g.update(e)
	case e.Conditional():
		err = g.putIf(e)
	case e.DeletesAll:
		err = g.deleteAll(e)
	default:
		err = g.put(e)
	}
	if err == nil && e.Keyed && !e.replayed {
		g.receipts[e.ID] = e.NewReceipt()
	}
	return err
}

// put plans an exact put or delete.
func (g *commitGroup) put(e *Entry) (err error) {
	if e.IsBlindPut {
		g.planner.CheckpointIfDeleted()
	}
	if err := g.checkAbsence(e); err != nil {
		return err
	}
	e.plannerInput.GrowthErr = g.checkPutQuota(e)
	e.planned, err = g.planner.Put(g.withCreation(e))
	if err != nil {
		return g.refusal(e.Change, err)
	}
	return e.CompareWithVersion(g.planner, e.planned)
}

// refusal is the answer to a put or delete that could be neither merged nor kept as a sibling.
func (g *commitGroup) refusal(ch classify.Change, err error) error {
	switch {
	case errors.Is(err, replica.ErrTooManySiblings), errors.Is(err, replay.ErrLong), isOverQuota(err):
		return err
	case conflict.IsTransient(err):
		return problems.ResolverNotReady(err)
	case g.planner.Unreachable(err):
		return g.refuseUnreachable()
	case ch.ClientContext.Expired:
		g.qs.Stats.Expired.Add(1)
		return problems.BadContext(causal.ErrTokenExpired)
	}
	g.qs.Stats.Stale.Add(1)
	// Send the siblings to the other primaries. If the client's next read missed them, its next write
	// would be refused too.
	if len(g.snapshot.Versions) > 1 {
		for _, node := range slicesx.Except(g.p.Primaries(), g.qs.Peers.Self) {
			g.qs.Stale(node, g.p.Target, g.snapshot, g.p.Generation)
		}
	}
	return &problem.Error{Code: problem.StaleContext, Detail: err.Error() + "; read the key again", Err: err}
}

// refuseUnreachable counts and returns the refusal of a write whose history is on an unreachable node.
func (g *commitGroup) refuseUnreachable() error {
	g.qs.Stats.Unreachable.Add(1)
	return problems.HistoryUnreachable()
}

// finishPlan returns the update that stores the group.
func (g *commitGroup) finishPlan() (update replica.Write, hasNewVersions bool) {
	drafts := g.planner.Finish()
	drafts.Snapshot = g.snapshot // without the expiry markers that the planner saw, which must not be stored
	update = replica.Write{Batch: &drafts}
	if g.plain != nil {
		update = *g.plain
	}
	update.Target = g.p.Target
	update.Policy = g.p.Policy
	update.HintFor = g.hintFor
	update.Durability = g.p.Durability()
	for _, r := range g.receipts {
		update.Receipts = append(update.Receipts, r)
	}
	return update, len(drafts.Drafts) > 0 || g.plain != nil
}

// commit stores the group, and answers its entries once W replicas have it. It reports whether this node
// has stored anything.
func (g *commitGroup) commit() (stored bool) {
	update, hasNewVersions := g.finishPlan()
	if hasNewVersions {
		if g.p.Voted {
			return g.propose(update)
		}
		return g.storeInBackground(update)
	}

	// The group has only refusals, retries, operations without an effect, and requests for a checkpoint
	// that the key does not need.
	if len(g.refused) > 0 {
		g.answerRefused(g.round.CancelUndecided() == nil)
	}
	hasWrites := slices.ContainsFunc(g.accepted, func(e *Entry) bool { return e.task == taskWrite })
	if !hasWrites || g.snapshot.IsZero() {
		g.answer(replica.Written{Object: g.snapshot}, false, nil)
		return false
	}
	// Replicate the snapshot, because the first attempt of a retry may not have reached W replicas.
	return g.storeInBackground(update)
}

// storeInBackground stores and replicates update, and then answers the entries. It returns earlier if the
// replication is slow, so that the next group can start. It reports whether this node has stored update.
func (g *commitGroup) storeInBackground(update replica.Write) (stored bool) {
	if g.returnsToBatch(update) {
		return g.storeForBatch(update)
	}
	visible, done := make(chan struct{}), make(chan struct{})
	update.OnVisible = func() { close(visible) }
	started := g.qs.Work.Spawn(func() {
		defer close(done)
		generation := g.qs.Flights.Extend(g.p.Generation)
		defer g.qs.Flights.End(generation)
		ctx, cancel := context.WithTimeout(g.qs.Work.Context(), g.timeout(g.accepted))
		defer cancel()
		written, localQuorum, err := g.qs.Replicas.StoreAndReplicate(ctx, &g.p.Plan, update)
		g.qs.Stats.CountMinted(written.Minted)
		g.answer(written, localQuorum, err)
	})
	if !started {
		failAll(g.accepted, calls.Stopping())
		return false
	}

	// The next group reads this node's copy, so it must at least wait until the update is visible there.
	select {
	case <-done:
	case <-visible:
		wait := g.releaseRuns()
		select {
		case <-done:
		case <-time.After(wait):
		}
	}
	select {
	case <-visible:
		return true
	default:
		return false
	}
}

// timeout returns the time until the last deadline of a client's write, but at least the default timeout.
func (g *commitGroup) timeout(entries []*Entry) time.Duration {
	timeout := g.qs.Limits.RequestTimeout
	for _, e := range entries {
		if deadline, ok := e.Ctx.Deadline(); ok && !e.wantsCheckpoint() {
			timeout = max(timeout, time.Until(deadline))
		}
	}
	return timeout
}

// answer finishes the accepted entries with the result of storing the group.
func (g *commitGroup) answer(written replica.Written, localQuorum bool, err error) {
	if err != nil {
		failAll(g.accepted, err)
		return
	}
	for _, e := range g.accepted {
		out := g.outcomeOf(e, written)
		out.Quorum = kv.Scope(g.p.LocalW, localQuorum)
		e.finish(out, nil)
	}
}

// OutcomeOf returns the outcome of an accepted entry, after the group has been stored as written.
func (g *commitGroup) outcomeOf(e *Entry, written replica.Written) (out outcome.Outcome) {
	switch {
	case !e.Operation && e.hasStoredAttempt():
		out = g.qs.Outcomes.Retry(e.Ctx, g.p, e.Change, e.receipt, written.Object)
	case !e.Exact && g.plain != nil:
		// An exact entry in such a group is a retry. It must not get the context of the plain write, which
		// its client has not seen.
		out = g.qs.Outcomes.Plain(g.p, written)
	default:
		out = g.qs.Outcomes.Exact(g.p, e.planned, written)
	}
	out.Replayed = out.Replayed || e.replayed
	out.StoredMs = g.storedMs(e, written)
	partial := g.partial && e.Kind.AlwaysQueued()
	switch {
	case out.Replayed && e.Operation:
		partial = hasMinorityAttempt(e, written)
	case out.Replayed:
		partial = partial && outcome.MayMarkRetry(&g.p, g.readErr)
	}
	out.Inexact = plan.MarkPartial(out.Inexact, partial)
	if e.Operation {
		g.narrowToOwnVersion(&out, e, written)
		if !g.knowsValue() {
			out.WithholdValue()
		}
	}
	return out
}

// narrowToOwnVersion reduces the outcome of an operation to the version that it has made. The stored object
// also includes the later entries of the group, but each client must see the result of its own operation.
func (g *commitGroup) narrowToOwnVersion(out *outcome.Outcome, e *Entry, written replica.Written) {
	id := e.planned.Result
	if e.replayed {
		id = e.ID
	}
	if id == (causal.WriteID{}) {
		// The operation changed nothing and no draft preceded it, so its result is the snapshot.
		out.Object = g.snapshot
		return
	}
	out.OwnVersionOnly = true
	out.Deferred = g.planner.Deferred()

	// A first attempt may have found no value only because that was deferred. Its client has missed the header that said
	// so, and no receipt records it. So a retry never says that a key has no value while it has one.
	hidesTombstone := out.Replayed && e.ReturnValue && written.Object.HasValue()
	result := func(v causal.Version) causal.Object {
		if v.Deleted && hidesTombstone {
			return causal.Object{}
		}
		return outcome.ObjectWithOnly(v, written.Object)
	}
	if v := findVersion(written, id); v != nil {
		out.Object = result(*v)
		return
	}

	// The first attempt has left the object. If its receipt has the dot, the version log may still have it.
	out.Object = causal.Object{}
	if e.hasStoredAttempt() {
		out.FetchOwnVersion = func(ctx context.Context) causal.Object {
			log := g.qs.Replicas.NewLog(ctx, &g.p.Plan)
			found := log.Versions(causal.DotsOf(e.receipt.Dot))
			if len(found) == 0 {
				return causal.Object{}
			}
			return result(found[0])
		}
	}
}

// findVersion returns the version of a write, or nil. It is usually new. That of a retry may be a sibling or a
// past version in the object.
func findVersion(written replica.Written, id causal.WriteID) *causal.Version {
	for _, o := range []causal.Object{{Versions: written.Minted}, written.Object} {
		for v := range o.All() {
			if v.Change().ID == id {
				return v
			}
		}
	}
	return nil
}

// valueLost is the error for a write that depends on a value of which no copy is intact.
func valueLost(p *plan.Request) error {
	err := record.ErrLost
	if p.View.HasLostKeysIn(p.Target.KeyspaceID, replica.Ref(p.View, p.Target, "").Partition) {
		err = record.ErrMayBeLost
	}
	return &problem.Error{Code: problem.QuorumUnmet, Detail: err.Error(), Retryable: true, Err: err}
}

// withTraces returns a context whose resolver calls count for the requests of all entries, which wait for them.
func withTraces(ctx context.Context, entries []*Entry) context.Context {
	shared := &reqtrace.Context{Context: ctx}
	for _, e := range entries {
		shared.Trace.AddWaiter(reqtrace.From(e.Ctx))
	}
	return shared
}
