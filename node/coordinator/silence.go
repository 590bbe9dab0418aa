package coordinator

// Suspicion decides whom a request asks, but must not end it. A commit group or a round still gives up on silent
// nodes after a moment, because the key's other writes wait for it. A read may not have asked them at all. Such an
// attempt has stored nothing. So the request waits outside the queue until one of those nodes answers, and then
// starts again. It does not wait for a node whose connection has failed.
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
	if !lacksQuorum(err) || c.settings.Silent == nil {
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
