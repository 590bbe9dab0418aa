package coordinator

// This file is the host's side of runs.go. The writes of a run enter the key's queue together, so they share commit
// groups with each other and with the writes of other clients.
//
// Invariants:
//
//   - A write is planned only after all earlier writes of its run have been planned, or refused for good. After one
//     that is handed back, all later ones are too.
//   - A write is planned only on a snapshot that includes what the batch has read.
//   - At most maxRunChunk writes of a run lack their quorum. Their receipts may be on no other node, so the object
//     itself must remember all of them for a retry.
//   - A host starts writes only during a short part of its time, and postpones the rest. So on a slow machine a batch
//     takes more steps, but its writes do not time out.

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

const (
	// runLanes is the number of runs of one batch that a host plans at a time. More would only wait for merge slots,
	// ahead of other requests. maxOpenRuns includes the runs that wait for their replicas.
	runLanes    = 4
	maxOpenRuns = 128
	// maxRunChunk is the number of writes of a run that enter the queue together. The key's other clients get their
	// turns in between.
	maxRunChunk = min(maxGroupEntries, causal.MaxNumberRuns)
	// maxStartPeriod limits the time during which a host starts the writes of one message.
	maxStartPeriod = 500 * time.Millisecond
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
	errPostponed       = errors.New("the host has no time for the write")
	errNothingToDelete = errors.New("the key has no version")
)

// queuedRun is the state that the queue entries of a run share.
type queuedRun struct {
	keyRun
	// startBy is the time after which writes are postponed.
	startBy time.Time
	// setsDeadline means that one of the writes has an expiry deadline.
	setsDeadline bool
	// planned is the number of writes that have had their turn. It belongs to the queue's goroutine.
	planned int
	// stopped is set when a write is handed back, or has an unknown outcome.
	stopped atomic.Bool
}

// runEntry is the part of a queueEntry that only the writes of a run have.
type runEntry struct {
	*queuedRun
	position int
	// overlapped is closed if the run needs no lane while the write waits for its replicas.
	overlapped chan struct{}
	// written is set if the batch's node must replicate the write.
	written *replica.Written
}

// HandleRuns stores writes of a batch that another node coordinates.
func (c *Coordinator) HandleRuns(ctx context.Context, from string, m *wire.Runs) (wire.Message, error) {
	return c.serveClaimed(ctx, forwardID{from: from, claimID: m.Claim}, func(generation uint64) wire.Message {
		runs := make([]*keyRun, len(m.Runs))
		for i, encoded := range m.Runs {
			r := &keyRun{seen: encoded.Seen}
			for _, change := range encoded.Changes {
				accepted, err := c.acceptForwarded(ctx, generation, change)
				w := &batchWrite{write: accepted, earlier: r.writes}
				w.isLookedUp = true
				w.ReturnValue = false // the reply has only the responses
				if err != nil || !w.p.IsPrimary(c.settings.Self) || !w.isOrdinary() {
					w.leaveAlone()
				}
				r.writes = append(r.writes, w)
			}
			runs[i] = r
		}
		batchWriter{c: c, ctx: ctx}.hostRuns(runs)
		reply := &wire.RunsReply{}
		for _, w := range writesOf(runs) {
			reply.Results = append(reply.Results, w.runResult())
		}
		return reply
	})
}

// hostRuns stores runs on this node. Each write gets a result, or is handed back.
func (b batchWriter) hostRuns(runs []*keyRun) {
	writes := writesOf(runs)
	available := time.Until(b.c.peers.Deadline(b.ctx))
	// The reply must arrive in time even if one key uses all of its own.
	b, cancel := b.step(available*3/4, writes)
	defer cancel()
	runs, leave := b.enterRuns(runs)
	defer leave()
	if b.c.checkDisk() == nil {
		var direct []*batchWrite
		for _, r := range runs {
			direct = appendDirect(direct, r.writes)
		}
		b.storeDirect(direct)

		startBy := calls.Now().Add(min(available/8, maxStartPeriod))
		lanes := make(chan struct{}, runLanes)
		forEach(len(runs), maxOpenRuns, func(i int) {
			r := &queuedRun{keyRun: keyRun{writes: queuedPart(runs[i].writes), seen: runs[i].seen}, startBy: startBy}
			r.setsDeadline = slices.ContainsFunc(r.writes, func(w *batchWrite) bool { return w.Value.ExpiresMs != 0 })
			r.store(lanes)
		})
	}
	for _, w := range writes {
		w.leaveAlone()
	}
}

// queuedPart returns the writes of a run that go through the key's queue, after the direct ones have been stored.
func queuedPart(writes []*batchWrite) (queued []*batchWrite) {
	for _, w := range writes {
		if w.isFinished() {
			continue
		}
		needsQueue := len(queued) > 0 || w.needsRun()
		if !w.isOpen() || !w.exact || !needsQueue {
			break
		}
		queued = append(queued, w)
	}
	return queued
}

// store passes the run through its queue, and sets the results.
func (r *queuedRun) store(lanes chan struct{}) {
	var unchecked []*queueEntry
	for next := 0; next < len(r.writes) && !r.stopped.Load(); next += maxRunChunk {
		for _, e := range r.plan(next, lanes) {
			if _, err := e.wait(e.ctx); err == nil && e.needsReplicasAgain() {
				unchecked = append(unchecked, e)
			} else {
				r.setResult(e)
			}
		}
	}
	forEach(len(unchecked), maxParallelRequests, func(i int) { r.setResult(unchecked[i]) })
}

// plan enqueues a chunk of the run, and holds one of lanes while that uses the CPU. It returns the entries whose
// results are not yet set.
func (r *queuedRun) plan(from int, lanes chan struct{}) (open []*queueEntry) {
	lanes <- struct{}{}
	defer func() { <-lanes }()
	for _, e := range r.enqueue(from) {
		select {
		case <-e.run.overlapped:
		case <-e.done:
		case <-e.ctx.Done():
		}
		if e.isDone() && !e.needsReplicasAgain() {
			r.setResult(e)
			e.out = outcome{} // a chunk of large values must not keep all its objects
		} else {
			open = append(open, e)
		}
	}
	return open
}

// needsReplicasAgain reports whether the response to a finished entry takes a further read.
func (e *queueEntry) needsReplicasAgain() bool {
	return e.err == nil && (e.deletesAll || e.out.fetchOwnVersion != nil)
}

// enqueue adds one chunk to the queue, beginning at a position of the run.
func (r *queuedRun) enqueue(from int) (entries []*queueEntry) {
	writes := r.writes[from:min(from+maxRunChunk, len(r.writes))]
	for i, w := range writes {
		if calls.Now().After(r.startBy) {
			w.postpone()
			break
		}
		w.hasFreshCopy = false
		e, err := w.newQueueEntry()
		if err != nil {
			break
		}
		e.lateAt = time.Time{} // a late write would be passed by the next ones
		e.run = &runEntry{queuedRun: r, position: from + i, overlapped: make(chan struct{})}
		entries = append(entries, e)
	}
	if len(entries) == 0 || entries[0].c.queues.add(entries...) != nil {
		r.stopped.Store(true)
		return nil
	}
	return entries
}

// setResult waits for an entry, and sets the result of its write.
func (r *queuedRun) setResult(e *queueEntry) {
	w := r.writes[e.run.position]
	out, err := e.wait(w.ctx)
	switch {
	case errors.Is(err, errNothingToDelete):
		w.succeed(w.response(outcome{token: e.Token}))
		return
	case errors.Is(err, errPostponed):
		w.postpone()
		return
	case isHandedBack(err):
		return
	case err != nil:
		w.fail(err)
		return
	}
	w.written = e.run.written
	out = w.withOwnVersion(out)
	if !w.needsReplication() {
		out = w.markIfUndone(out)
	}
	// The repetition of a delete could remove the later writes of the run.
	if isLast := e.run.position == len(r.writes)-1; isLast {
		out = w.repeatIfUndone(out)
	}
	w.succeed(w.response(out))
}

// isHandedBack reports whether err leaves a write to a later attempt. Write would try another node after a refusal, and
// wait for a quorum.
func isHandedBack(err error) bool {
	return errors.Is(err, errHandedBack) || errors.Is(err, errPostponed) || calls.RefusalCode(err) != "" || calls.LacksQuorum(err)
}

// findRunReceipts adds this node's receipts of the writes of runs. Their batches have asked the other nodes.
func (g *commitGroup) findRunReceipts(entries []*queueEntry) {
	var ids []causal.WriteID
	for _, e := range entries {
		if e.run != nil && e.keyed {
			ids = append(ids, e.receiptIDs()...)
		}
	}
	if len(ids) == 0 {
		return
	}
	reply, err := g.c.settings.Local.Receipts(&wire.Receipts{Target: g.p.Target, IDs: ids})
	if err != nil {
		g.lacksRunReceipts = true
		return
	}
	for _, r := range reply.Receipts {
		g.receipts[r.ID] = r
	}
}

// addInTurn is like add, but keeps the order of a run.
func (g *commitGroup) addInTurn(e *queueEntry) error {
	r := e.run
	if r == nil {
		return g.add(e)
	}
	isOutOfTurn := r.stopped.Load() || r.position != r.planned
	if isOutOfTurn || !g.knowsEnoughFor(e) {
		return errHandedBack
	}
	if r.position > 0 && calls.Now().After(r.startBy) {
		return errPostponed
	}
	err := g.add(e)
	if isParked := errors.Is(err, replay.ErrLong); !isParked {
		r.planned++
	}
	// The response to a put has the deadline of the group's result, which a later write of the run could change.
	if err == nil && !e.Operation && (r.setsDeadline || g.snapshot.Deadlines().NextMs != 0) {
		g.closed = true
	}
	return err
}

// knowsEnoughFor reports whether the group has all that a read and a lookup of its own would find for a write of a run.
func (g *commitGroup) knowsEnoughFor(e *queueEntry) bool {
	if g.isLost || g.lacksRunReceipts || !e.run.seen.SeenBy(g.snapshot.Context) {
		return false
	}
	if first := g.receipts[e.id].Dot; first.Counter != 0 && !g.snapshot.Context.Contains(first) {
		return false
	}
	// The batch has not looked for the second receipt that recordedKey needs.
	return !e.Operation || g.recordedKey(e.change, e.IdempotencyKey) == e.operationKey(e.IdempotencyKey)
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
	hasOneVersion := len(e.run.writes) == 1 && len(update.Batch.Drafts) <= 1 && !g.isStep
	mayBeRepeated := e.deletesAll && !e.keyed // see repeatIfUndone
	return hasOneVersion && !mayBeRepeated && !e.needsHint() && g.sizeBytes() <= maxReturnedBytes
}

// storeForBatch applies update to this node's copy. The sync follows when the batch's node sends the object back.
func (g *commitGroup) storeForBatch(update replica.Write) (stored bool) {
	e := g.accepted[0]
	if calls.CheckDeadline(e.ctx) != nil {
		e.finish(outcome{}, errHandedBack)
		return false
	}
	update.Durability = store.Buffered
	result := g.c.settings.Local.Write(e.ctx, []replica.Write{update}, func(error) {})[0]
	g.c.stats.countMinted(result.Minted)
	e.run.written = &result.Written
	g.answer(result.Written, false, result.Err)
	return result.Err == nil
}

// releaseRuns frees the lanes of a small group's runs, once it is visible on this node. It returns how long the queue
// should wait for the group's replicas.
func (g *commitGroup) releaseRuns() (wait time.Duration) {
	hasRun := slices.ContainsFunc(g.accepted, func(e *queueEntry) bool { return e.run != nil })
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
