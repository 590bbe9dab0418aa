package repair

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/problem"
)

// firstSweep tracks whether the node has fetched the writes that it missed while it was stopped.
type firstSweep struct {
	isDone atomic.Bool
	// failingSince is the end of the first sweep that has failed, or zero. Only sweeps use it.
	failingSince time.Time
}

// HasSwept reports whether a sweep since the start has fetched the data of all running members. It is also true once
// sweeps have failed for as long as a recovery may take, so that a lasting error does not block a rolling restart.
func (r *Repairer) HasSwept() bool { return r.firstSweep.isDone.Load() }

// advanceFirstSweep records the result of a sweep for HasSwept.
func (r *Repairer) advanceFirstSweep(comparisons []*peerComparison) {
	if r.HasSwept() {
		return
	}
	if i := slices.IndexFunc(comparisons, r.mustFetchAgain); i >= 0 {
		now := r.opts.Now()
		if r.firstSweep.failingSince.IsZero() {
			r.firstSweep.failingSince = now
		}
		if now.Sub(r.firstSweep.failingSince).Abs() < recoveryTimeout {
			return
		}
		failed := comparisons[i]
		r.opts.Logger.Warn("failed to fetch missed writes after the start; health checks no longer wait for them",
			"peer", failed.node, "err", failed.mu.fetchErr)
	}
	r.firstSweep.isDone.Store(true)
}

// mustFetchAgain reports whether a finished sweep has failed to fetch data from a running member. If this node's
// disk is full, waiting would not help, and its health report says so.
func (r *Repairer) mustFetchAgain(c *peerComparison) bool {
	err := c.mu.fetchErr
	if err == nil || fullNode(err) == r.opts.Self {
		return false
	}
	e, answered := errors.AsType[*problem.Error](err)
	isUnready := answered && e.Code == problem.NotReady // starting, stopping or quarantined
	return r.opts.Members.Responding(c.node) && !isUnready
}
