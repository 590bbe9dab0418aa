package replicas

// Suspicion decides whom a request asks, but must not end it. A commit group or a round still gives up on silent
// nodes after a moment, because the key's other writes wait for it. A read may not have asked them at all. Such an
// attempt has stored nothing. So the request waits outside the queue until one of those nodes answers, and then
// starts again. It does not wait for a node that has refused or closed its connection.
//
// Example: n2 and n3 pause for a second, and n1 gets a conditional write with a timeout of 10 s. Its round gives
// up after 250 ms. When the late replies arrive, n2 and n3 are reachable again, and a second round succeeds.

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
)

// OutlastSilence reports whether a request should be repeated after an attempt has ended with err. It first waits
// for a silent primary, at most until shortly before the deadline. The client then still gets err, which says more
// than a timeout does.
func (c *Client) OutlastSilence(ctx context.Context, deadline time.Time, p *plan.Plan, err error) bool {
	return calls.LacksQuorum(err) && c.awaitSilent(ctx, deadline, p)
}

// WaitThroughSilence is like Wait, but sends the object again when a silent primary is back. A long pause ends
// the connection, and with it the requests to that node. localQuorum is as for StoreAndReplicate.
func (w *Write) WaitThroughSilence(p *plan.Plan) (localQuorum bool, err error) {
	deadline := w.deadline
	for {
		err := w.Wait()
		e, ok := errors.AsType[*problem.Error](err)
		if !ok || e.Code != problem.QuorumUnmet || !w.c.awaitSilent(w.ctx, deadline, p) {
			return w.localQuorum, err
		}
		m := w.message
		w = w.c.newWrite(w.ctx, p, w.batch)
		w.Start(m, nil)
	}
}

type silenceHookKey struct{}

// WithSilenceHook returns a context whose requests call hook before they wait for a silent primary. hook may be nil.
func WithSilenceHook(ctx context.Context, hook func()) context.Context {
	if hook == nil {
		return ctx
	}
	return context.WithValue(ctx, silenceHookKey{}, hook)
}

// awaitSilent reports whether a silent primary has returned in time for another attempt.
func (c *Client) awaitSilent(ctx context.Context, deadline time.Time, p *plan.Plan) bool {
	if c.settings.Silent == nil {
		return false
	}
	silent := slicesx.Filter(p.Primaries(), c.settings.Silent)
	if len(silent) == 0 {
		return false
	}
	if hook, ok := ctx.Value(silenceHookKey{}).(func()); ok {
		hook()
	}
	lastAttempt := deadline.Add(-calls.BaseHedgeDelay)
	for calls.Now().Before(lastAttempt) && c.work.Context().Err() == nil && jobs.Pause(ctx, calls.CheckInterval) {
		if slices.ContainsFunc(silent, c.peers.Members.Reachable) {
			return true
		}
	}
	return false
}
