package coordinator

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/replica"
)

// futureTimestampRetry returns the update with which to retry after replica.ErrFutureTimestamp. That error
// means that an lww key has a timestamp far in the future, so a write with the right time would lose.
func (w *write) futureTimestampRetry(update replica.Write) replica.Write {
	c, p := w.c, w.p
	if !c.settings.ClockConfirmed() {
		// This node's clock may be the wrong one, so continue from the key's timestamp.
		update.Future = replica.FutureFollow
		return update
	}
	// A forwarded write has the time of another node, whose clock may be wrong.
	update.Value.TimeMs = uint64(c.settings.Timestamp().UnixMilli())

	// The key can return to the right time only if the write supersedes the versions of all primaries.
	// Otherwise it stays in the future.
	update.Future = replica.FutureShift
	primaries := p.Primaries()
	if slices.ContainsFunc(slicesx.Except(primaries, c.settings.Self), c.peers.Unreachable) {
		return update
	}
	ctx, cancel := context.WithTimeout(w.ctx, c.peers.HedgeDelay(primaries...))
	defer cancel()
	all, err := c.plan(p.Generation, p.Keyspace.Name, p.Target.Key, Options{R: QuorumAll, PrimariesOnly: true})
	if err != nil {
		return update
	}
	if f, err := c.replicas.Read(ctx, &all.Plan, replicas.Query{}); err == nil {
		update.Future = replica.FutureReset
		update.Fetched = update.Fetched.Join(f.Object)
	}
	return update
}
