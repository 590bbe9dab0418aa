package queue

// After a long network partition, a merge may have to replay millions of writes. The key must stay
// writable meanwhile, so its queue runs the merge in steps. Each step is a commit group: it replays for a
// while, and stores its progress as a checkpoint together with the waiting writes. replay/step.go explains
// why that is exact. Entries that need the whole merged value are parked until the last step; see
// Queues.drain.

import (
	"slices"
	"time"

	"dynamo/node/merging/replay"
	"dynamo/node/replication/coordinator/internal/learn"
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
func (e *Entry) needsWholeValue() bool {
	if e.task != taskWrite {
		return true
	}
	return e.Conditional() || e.DeletesAll || e.Plan.Voted || e.Plan.Strict()
}

// anyCanRunInStep reports whether one of the entries can be stored with a step.
func anyCanRunInStep(entries []*Entry) bool {
	return slices.ContainsFunc(entries, func(e *Entry) bool { return !e.needsWholeValue() })
}

// hasEntryForStep reports whether an entry that waits in a queue can be stored with a step.
func (qs *Queues) hasEntryForStep(id queueID) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return anyCanRunInStep(qs.mu.queues[id].waiting)
}

// nextStep returns an entry that only continues a long merge, in the queue and with the plan of previous.
func (qs *Queues) nextStep(previous *Entry) *Entry {
	return &Entry{
		task:  taskMergeStep,
		State: learn.State{Ctx: qs.Work.Context(), Plan: previous.Plan, HintFor: previous.HintFor},
		done:  make(chan struct{}),
	}
}

// withoutAbandoned removes the parked entries for which nobody waits.
func withoutAbandoned(parked []*Entry) []*Entry {
	return slices.DeleteFunc(parked, func(e *Entry) bool { return e.task == taskMergeStep || e.Ctx.Err() != nil })
}

// stepTimer returns the function that tells a replay when to end the group's step, for replay.Options.Pause.
func (g *commitGroup) stepTimer(entries []*Entry, r *replay.Replayer) func() bool {
	now := g.qs.Now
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
		return anyCanRunInStep(entries) || g.qs.hasEntryForStep(id)
	}
}
