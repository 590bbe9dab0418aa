package queue

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

const (
	// maxReturnedBytes is the size up to which an object is returned to the batch's node for replication. For a larger
	// one, the deltas that only its host can send save more than the shared messages do.
	maxReturnedBytes = 2 * causal.MinPackedBytes
	// maxOverlappedBytes is the size of a commit group up to which its lane is free during its replication. The queue
	// then waits only for overlappedWait, because the next group is already complete.
	maxOverlappedBytes = 64 << 10
	overlappedWait     = 3 * time.Millisecond
)

// These errors end an entry that has stored nothing. No client gets them.
var (
	errHandedBack      = errors.New("the write must run outside its batch")
	ErrPostponed       = errors.New("the host has no time for the write")
	ErrNothingToDelete = errors.New("the key has no version")
)

// Run is the state that the entries of a run share. A run is the consecutive writes of one key in a batch.
type Run struct {
	// length is the number of its writes.
	Length int
	// seen are the dots that a majority of the primaries had after the batch had arrived.
	Seen causal.Dots
	// StartBy is the time after which writes are postponed.
	StartBy time.Time
	// SetsDeadline means that one of the writes has an expiry deadline.
	SetsDeadline bool
	// planned is the number of writes that have had their turn. It belongs to the queue's goroutine.
	planned int
	// stopped is set when a write is handed back, or has an unknown outcome.
	stopped atomic.Bool
}

// IsStopped reports whether the run must get no further entries.
func (r *Run) IsStopped() bool { return r.stopped.Load() }

// AddRun appends the entries of a run to their queue, and reports whether it has. The first is at a position of the run.
// A run is stopped if there are none.
func (qs *Queues) AddRun(r *Run, from int, entries []*Entry) bool {
	for i, e := range entries {
		e.lateAt = time.Time{} // a late write would be passed by the next ones
		e.run = &runEntry{Run: r, position: from + i, overlapped: make(chan struct{})}
	}
	if len(entries) == 0 || qs.add(entries...) != nil {
		r.stopped.Store(true)
		return false
	}
	return true
}

// AwaitPlan waits until an entry of a run no longer uses the CPU, and reports whether it is finished too.
func (e *Entry) AwaitPlan() (isDone bool) {
	select {
	case <-e.run.overlapped:
	case <-e.done:
	case <-e.Ctx.Done():
	}
	return e.isDone()
}

// Position returns the index of an entry in its run.
func (e *Entry) Position() int { return e.run.position }

// Unreplicated returns the object that an entry of a run has stored if the batch's node must replicate it, or nil.
func (e *Entry) Unreplicated() *replica.Written { return e.run.written }

// DropOutcome frees the objects of a finished entry.
func (e *Entry) DropOutcome() { e.out = outcome.Outcome{} }

// runEntry is the part of a Entry that only the writes of a run have.
type runEntry struct {
	*Run
	position int
	// overlapped is closed if the run needs no lane while the write waits for its replicas.
	overlapped chan struct{}
	// written is set if the batch's node must replicate the write.
	written *replica.Written
}

// NeedsReplicasAgain reports whether the response to a finished entry takes a further read.
func (e *Entry) NeedsReplicasAgain() bool {
	return e.err == nil && (e.DeletesAll || e.out.FetchOwnVersion != nil)
}

// IsHandedBack reports whether err leaves a write to a later attempt. Write would try another node after a refusal, and
// wait for a quorum.
func IsHandedBack(err error) bool {
	return errors.Is(err, errHandedBack) || errors.Is(err, ErrPostponed) || calls.RefusalCode(err) != "" || calls.LacksQuorum(err)
}

// findRunReceipts adds this node's receipts of the writes of runs. Their batches have asked the other nodes.
func (g *commitGroup) findRunReceipts(entries []*Entry) {
	var ids []causal.WriteID
	for _, e := range entries {
		if e.run != nil && e.Keyed {
			ids = append(ids, e.ReceiptIDs()...)
		}
	}
	if len(ids) == 0 {
		return
	}
	reply, err := g.qs.Local.Receipts(&wire.Receipts{Target: g.p.Target, IDs: ids})
	if err != nil {
		g.lacksRunReceipts = true
		return
	}
	for _, r := range reply.Receipts {
		g.receipts[r.ID] = r
	}
}

// addInTurn is like add, but keeps the order of a run.
func (g *commitGroup) addInTurn(e *Entry) error {
	r := e.run
	if r == nil {
		return g.add(e)
	}
	isOutOfTurn := r.stopped.Load() || r.position != r.planned
	if isOutOfTurn || !g.knowsEnoughFor(e) {
		return errHandedBack
	}
	if r.position > 0 && calls.Now().After(r.StartBy) {
		return ErrPostponed
	}
	err := g.add(e)
	if isParked := errors.Is(err, replay.ErrLong); !isParked {
		r.planned++
	}
	// The response to a put has the deadline of the group's result, which a later write of the run could change.
	if err == nil && !e.Operation && (r.SetsDeadline || g.snapshot.Deadlines().NextMs != 0) {
		g.closed = true
	}
	return err
}

// knowsEnoughFor reports whether the group has all that a read and a lookup of its own would find for a write of a run.
func (g *commitGroup) knowsEnoughFor(e *Entry) bool {
	if g.isLost || g.lacksRunReceipts || !e.run.Seen.SeenBy(g.snapshot.Context) {
		return false
	}
	if first := g.receipts[e.ID].Dot; first.Counter != 0 && !g.snapshot.Context.Contains(first) {
		return false
	}
	// The batch has not looked for the second receipt that recordedKey needs.
	return !e.Operation || g.recordedKey(e.Change, e.IdempotencyKey) == e.OperationKey(e.IdempotencyKey)
}

// sizeBytes returns about the size of the group's result.
func (g *commitGroup) sizeBytes() int { return causal.SizeOf(g.snapshot) + g.planner.Bytes() }

// returnsToBatch reports whether the batch's node replicates the group. Each pair of nodes would otherwise exchange a
// message for each key.
func (g *commitGroup) returnsToBatch(update replica.Write) bool {
	if len(g.accepted) != 1 || g.accepted[0].run == nil {
		return false
	}
	e := g.accepted[0]
	// Several new versions may need entries of the version log, for which the batch's messages have no room.
	hasOneVersion := e.run.Length == 1 && len(update.Batch.Drafts) <= 1 && !g.isStep
	mayBeRepeated := e.DeletesAll && !e.Keyed // see repeatIfUndone
	return hasOneVersion && !mayBeRepeated && !e.Plan.NeedsHint(g.qs.Peers.Unreachable) && g.sizeBytes() <= maxReturnedBytes
}

// storeForBatch applies update to this node's copy. The sync follows when the batch's node sends the object back.
func (g *commitGroup) storeForBatch(update replica.Write) (stored bool) {
	e := g.accepted[0]
	if calls.CheckDeadline(e.Ctx) != nil {
		e.finish(outcome.Outcome{}, errHandedBack)
		return false
	}
	update.Durability = store.Buffered
	result := g.qs.Local.Write(e.Ctx, []replica.Write{update}, func(error) {})[0]
	g.qs.Stats.CountMinted(result.Minted)
	e.run.written = &result.Written
	g.answer(result.Written, false, result.Err)
	return result.Err == nil
}

// releaseRuns frees the lanes of a small group's runs, once it is visible on this node. It returns how long the queue
// should wait for the group's replicas.
func (g *commitGroup) releaseRuns() (wait time.Duration) {
	hasRun := slices.ContainsFunc(g.accepted, func(e *Entry) bool { return e.run != nil })
	if !hasRun || g.sizeBytes() > maxOverlappedBytes {
		return replicationWait
	}
	for _, e := range g.accepted {
		if e.run != nil {
			close(e.run.overlapped)
		}
	}
	return overlappedWait
}
