package coordinator

// After a long network partition, a merge may have to replay millions of writes. The key must stay
// writable meanwhile, so its queue runs the merge in steps. Each step is a commit group: it replays for a
// while, and stores its progress as a checkpoint together with the waiting writes. replay/step.go explains
// why that is exact. Entries that need the whole merged value are parked until the last step; see
// keyQueues.drain.

import (
	"slices"
	"time"

	"dynamo/node/merging/replay"
)

const (
	// minStepTime is the time that a step works although writes are waiting. maxStepTime is the time after
	// which it stores its progress in any case.
	minStepTime = 100 * time.Millisecond
	maxStepTime = 5 * time.Second
	// shortForkStepTime takes the place of minStepTime for a short fork, as a busy key has without any fault. Its merge
	// is slow only if the machine is, and a step would hide acknowledged writes from the operations in it.
	shortForkStepTime = time.Second
)

// needsWholeValue reports whether the entry must wait for the end of a long merge, whatever its context.
func (e *queueEntry) needsWholeValue() bool {
	if e.task != taskWrite {
		return true
	}
	return e.conditional() || e.deletesAll || e.p.Voted || e.p.Strict()
}

// anyCanRunInStep reports whether one of the entries can be stored with a step.
func anyCanRunInStep(entries []*queueEntry) bool {
	return slices.ContainsFunc(entries, func(e *queueEntry) bool { return !e.needsWholeValue() })
}

// hasEntryForStep reports whether an entry that waits in a queue can be stored with a step.
func (qs *keyQueues) hasEntryForStep(id queueID) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return anyCanRunInStep(qs.mu.queues[id].waiting)
}

// nextStep returns an entry that only continues a long merge, in the queue and with the plan of previous.
func (qs *keyQueues) nextStep(previous *queueEntry) *queueEntry {
	return &queueEntry{
		task:  taskMergeStep,
		write: write{c: qs.c, ctx: qs.c.work.Context(), p: previous.p, hintFor: previous.hintFor},
		done:  make(chan struct{}),
	}
}

// withoutAbandoned removes the parked entries for which nobody waits.
func withoutAbandoned(parked []*queueEntry) []*queueEntry {
	return slices.DeleteFunc(parked, func(e *queueEntry) bool { return e.task == taskMergeStep || e.ctx.Err() != nil })
}

// stepTimer returns the function that tells a replay when to end the group's step, for replay.Options.Pause.
func (g *commitGroup) stepTimer(entries []*queueEntry, r *replay.Replayer) func() bool {
	now := g.c.settings.Now
	id := queueIDOf(&g.p, g.hintFor)
	began := now()
	var replayBegan time.Time
	return func() bool {
		if replayBegan.IsZero() {
			replayBegan = now()
		}
		// Each step begins with a scan of the log. Replaying for at least as long keeps those scans from
		// taking more than half of the time.
		scanned := replayBegan.Sub(began).Abs()
		replayed := now().Sub(replayBegan).Abs()
		switch {
		case replayed > maxStepTime:
			return true
		case replayed < max(minStepTime, scanned):
			return false
		case replayed < shortForkStepTime && !r.HasLongFork():
			return false
		}
		return anyCanRunInStep(entries) || g.c.queues.hasEntryForStep(id)
	}
}
