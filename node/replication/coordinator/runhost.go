package coordinator

// This file is the host's side of runs.go. The writes of a run enter the key's queue together, so they share commit
// groups with each other and with the writes of other clients. queue/run.go has the queue's part.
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
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/forward"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/queue"
)

const (
	// runLanes is the number of runs of one batch that a host plans at a time. More would only wait for merge slots,
	// ahead of other requests. maxOpenRuns includes the runs that wait for their replicas.
	runLanes    = 4
	maxOpenRuns = 128
	// maxRunChunk is the number of writes of a run that enter the queue together. The key's other clients get their
	// turns in between.
	maxRunChunk = min(queue.MaxGroupEntries, causal.MaxNumberRuns)
	// maxStartPeriod limits the time during which a host starts the writes of one message.
	maxStartPeriod = 500 * time.Millisecond
)

// queuedRun is a run on its way through the key's queue.
type queuedRun struct {
	queue.Run
	writes []*batchWrite
}

// HandleRuns stores writes of a batch that another node coordinates.
func (c *Coordinator) HandleRuns(ctx context.Context, from string, m *wire.Runs) (wire.Message, error) {
	return c.serveClaimed(ctx, forward.ID{From: from, ClaimID: m.Claim}, func(generation uint64) wire.Message {
		runs := make([]*keyRun, len(m.Runs))
		for i, encoded := range m.Runs {
			r := &keyRun{seen: encoded.Seen}
			for _, change := range encoded.Changes {
				accepted, err := c.acceptForwarded(ctx, generation, change)
				w := &batchWrite{write: accepted, earlier: r.writes}
				w.IsLookedUp = true
				w.ReturnValue = false // the reply has only the responses
				if err != nil || !w.Plan.IsPrimary(c.settings.Self) || !w.isOrdinary() {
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
			r := &queuedRun{writes: queuedPart(runs[i].writes)}
			r.Length, r.Seen, r.StartBy = len(r.writes), runs[i].seen, startBy
			r.SetsDeadline = slices.ContainsFunc(r.writes, func(w *batchWrite) bool { return w.Value.ExpiresMs != 0 })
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
		if !w.isOpen() || !w.Exact || !needsQueue {
			break
		}
		queued = append(queued, w)
	}
	return queued
}

// store passes the run through its queue, and sets the results.
func (r *queuedRun) store(lanes chan struct{}) {
	var unchecked []*queue.Entry
	for next := 0; next < len(r.writes) && !r.IsStopped(); next += maxRunChunk {
		for _, e := range r.plan(next, lanes) {
			if _, err := e.Wait(e.Ctx); err == nil && e.NeedsReplicasAgain() {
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
func (r *queuedRun) plan(from int, lanes chan struct{}) (open []*queue.Entry) {
	lanes <- struct{}{}
	defer func() { <-lanes }()
	for _, e := range r.enqueue(from) {
		if e.AwaitPlan() && !e.NeedsReplicasAgain() {
			r.setResult(e)
			e.DropOutcome() // a chunk of large values must not keep all its objects
		} else {
			open = append(open, e)
		}
	}
	return open
}

// enqueue adds one chunk to the queue, beginning at a position of the run.
func (r *queuedRun) enqueue(from int) (entries []*queue.Entry) {
	writes := r.writes[from:min(from+maxRunChunk, len(r.writes))]
	for _, w := range writes {
		if calls.Now().After(r.StartBy) {
			w.postpone()
			break
		}
		w.HasFreshCopy = false
		e, err := w.c.queues.NewEntry(&w.State, w.Mode)
		if err != nil {
			break
		}
		entries = append(entries, e)
	}
	if !writes[0].c.queues.AddRun(&r.Run, from, entries) {
		return nil
	}
	return entries
}

// setResult waits for an entry, and sets the result of its write.
func (r *queuedRun) setResult(e *queue.Entry) {
	w := r.writes[e.Position()]
	out, err := e.Wait(w.Ctx)
	switch {
	case errors.Is(err, queue.ErrNothingToDelete):
		w.succeed(w.c.outcomes.Response(&w.State, outcome.Unchanged(e.Token)))
		return
	case errors.Is(err, queue.ErrPostponed):
		w.postpone()
		return
	case queue.IsHandedBack(err):
		return
	case err != nil:
		w.fail(err)
		return
	}
	w.written = e.Unreplicated()
	out = queue.WithOwnVersion(&w.State, out)
	if !w.needsReplication() {
		out = w.c.survivors.MarkIfUndone(&w.State, out)
	}
	// The repetition of a delete could remove the later writes of the run.
	if isLast := e.Position() == len(r.writes)-1; isLast {
		out = w.repeatIfUndone(out)
	}
	w.succeed(w.c.outcomes.Response(&w.State, out))
}
