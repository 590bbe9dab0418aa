package coordinator

import (
	"context"
	"slices"
	"time"
)

// A key's queue runs a long merge in steps, and stores waiting writes with each step; replay/step.go
// explains why that is exact. Requests that need the whole merged value are parked until the last step.

const (
	// minStepTime is the time that a step works although writes are waiting. maxStepTime is the time after
	// which it stores its progress in any case.
	minStepTime = 100 * time.Millisecond
	maxStepTime = 5 * time.Second
)

// needsWholeValue reports whether the request must wait for the end of a long merge, whatever its context.
func (q *queued) needsWholeValue() bool {
	return q.checkpoint || q.leftover || q.change.conditional() || q.p.voted || q.p.strict()
}

// anyCanRunInStep reports whether one of the requests can be stored with a step.
func anyCanRunInStep(requests []*queued) bool {
	return slices.ContainsFunc(requests, func(q *queued) bool { return !q.needsWholeValue() })
}

// nextStep returns a request that has no client, and only continues a long merge.
func nextStep(ctx context.Context, p plan) *queued {
	return &queued{ctx: ctx, p: p, checkpoint: true, continuesMerge: true, done: make(chan struct{})}
}

// withoutAbandoned removes the parked requests for which nobody waits.
func withoutAbandoned(parked []*queued) []*queued {
	return slices.DeleteFunc(parked, func(q *queued) bool { return q.continuesMerge || q.ctx.Err() != nil })
}

// stepTimer returns the function that ends the batch's step, for replay.Options.Pause.
func (b *queueBatch) stepTimer(writes []*queued) func() bool {
	now := b.c.settings.Now
	id := b.p.queueID(b.hintFor)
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
		}
		return anyCanRunInStep(writes) || b.c.queues.any(id, anyCanRunInStep)
	}
}
