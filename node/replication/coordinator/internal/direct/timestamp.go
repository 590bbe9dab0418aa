package direct

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/replica"
)

// futureTimestampRetry returns the update with which to retry after replica.ErrFutureTimestamp. That error
// means that an lww key has a timestamp far in the future, so a write with the right time would lose.
func (d *Writer) futureTimestampRetry(w *learn.State, update replica.Write) replica.Write {
	p := w.Plan
	if !d.ClockConfirmed() {
		// This node's clock may be the wrong one, so continue from the key's timestamp.
		update.Future = replica.FutureFollow
		return update
	}
	// A forwarded write has the time of another node, whose clock may be wrong.
	update.Value.TimeMs = uint64(d.Timestamp().UnixMilli())

	// The key can return to the right time only if the write supersedes the versions of all primaries.
	// Otherwise it stays in the future.
	update.Future = replica.FutureShift
	primaries := p.Primaries()
	if slices.ContainsFunc(slicesx.Except(primaries, d.Peers.Self), d.Peers.Unreachable) {
		return update
	}
	ctx, cancel := context.WithTimeout(w.Ctx, d.Peers.HedgeDelay(primaries...))
	defer cancel()
	all, err := d.Planner.Plan(p.Generation, p.Keyspace.Name, p.Target.Key, kv.Options{R: kv.QuorumAll, PrimariesOnly: true})
	if err != nil {
		return update
	}
	if f, err := d.Replicas.Read(ctx, &all.Plan, replicas.Query{}); err == nil {
		update.Future = replica.FutureReset
		update.Fetched = update.Fetched.Join(f.Object)
	}
	return update
}
