package coordinator

// Suspicion decides whom a request asks, but must not end it. A commit group or a round still gives up on silent
// nodes after a moment, because the key's other writes wait for it. A read may not have asked them at all. Such an
// attempt has stored nothing. So the request waits outside the queue until one of those nodes answers, and then
// starts again. It does not wait for a node that has refused or closed its connection.
//
// Example: n2 and n3 pause for a second, and n1 gets a conditional write with a timeout of 10 s. Its round gives
// up after 250 ms. When the late replies arrive, n2 and n3 are reachable again, and a second round succeeds.

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/jobs"
	"dynamo/node/problem"
)

// readThroughSilence reads a key for a client, and repeats the read when a silent primary is back.
func (c *Coordinator) readThroughSilence(ctx context.Context, p *plan, options readOptions) (*quorumRead, causal.Object, error) {
	r := c.startRead(ctx, p, options)
	o, err := r.wait()
	for deadline := r.deadline; c.outlastSilence(ctx, deadline, p, err); {
		r = c.startRead(ctx, p, options)
		o, err = r.wait()
	}
	return r, o, err
}

// outlastSilence reports whether a request should be repeated after an attempt has ended with err. It first waits
// for a silent primary, at most until shortly before the deadline. The client then still gets err, which says more
// than a timeout does.
func (c *Coordinator) outlastSilence(ctx context.Context, deadline time.Time, p *plan, err error) bool {
	return lacksQuorum(err) && c.awaitSilent(ctx, deadline, p)
}

// waitThroughSilence is like wait, but sends the object again when a silent primary is back. A long pause ends
// the connection, and with it the requests to that node. It returns the last replication.
func (w *quorumWrite) waitThroughSilence(p *plan) (*quorumWrite, error) {
	err := w.wait()
	for deadline := w.deadline; err != nil && asProblem(err).Code == problem.QuorumUnmet && w.c.awaitSilent(w.ctx, deadline, p); {
		m := w.message
		w = w.c.newQuorumWrite(w.ctx, p, w.batch)
		w.start(p.generation, m)
		err = w.wait()
	}
	return w, err
}

// awaitSilent reports whether a silent primary has returned in time for another attempt.
func (c *Coordinator) awaitSilent(ctx context.Context, deadline time.Time, p *plan) bool {
	if c.settings.Silent == nil {
		return false
	}
	silent := slicesx.Filter(p.primaries(), c.settings.Silent)
	if len(silent) == 0 {
		return false
	}
	lastAttempt := deadline.Add(-calls.BaseHedgeDelay)
	for calls.Now().Before(lastAttempt) && c.work.Context().Err() == nil && jobs.Pause(ctx, calls.CheckInterval) {
		if slices.ContainsFunc(silent, c.settings.Members.Reachable) {
			return true
		}
	}
	return false
}
