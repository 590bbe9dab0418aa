package client

// A working node can be silent about a batch for its max_timeout, and a repetition would double its work. So a
// client with several endpoints asks the node itself: it gives up an attempt only if its endpoint does not answer a
// probe, while another one does. The clients for TypeScript and Python do the same.

import (
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/client/internal/route"
)

// silenceCheckInterval is the pause before each probe of an endpoint that has a batch.
const silenceCheckInterval = time.Second

// untilSilent returns the context for an attempt of a batch that can be repeated. The caller must call stop.
func (f *failover) untilSilent(parent context.Context, limit *attemptLimit, e *route.Endpoint) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	lastChance := f.backoff.deadline.Add(-silenceCheckInterval) // the repetition must begin before the deadline
	mayLeave := func() bool { return !limit.hasReceived.Load() && time.Now().Before(lastChance) }
	var checker sync.WaitGroup
	checker.Go(func() {
		for sleep(ctx, silenceCheckInterval) && mayLeave() {
			if f.client.shouldLeave(ctx, e) && mayLeave() {
				cancel(errSilent)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		checker.Wait()
	}
}

// shouldLeave reports whether e fails to answer a probe, although another endpoint answers.
func (c *Client) shouldLeave(ctx context.Context, e *route.Endpoint) bool {
	since := time.Now().Add(-silenceCheckInterval / 2) // a recent probe of another batch counts
	responds := func(e *route.Endpoint) bool { return c.endpoints.StateSince(ctx, e, since) != route.StateUnreachable }
	isAlternative := func(other *route.Endpoint) bool { return other != e && responds(other) }
	return !responds(e) && slices.ContainsFunc(route.ByHealth(c.endpoints.All()), isAlternative)
}
