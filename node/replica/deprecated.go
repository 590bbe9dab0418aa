package replica

import (
	"context"
	"fmt"

	"dynamo/node/causal"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Flights is the former name of InflightTracker.
//
// Deprecated: Use InflightTracker.
type Flights = InflightTracker

// NewFlights is the former name of NewInflightTracker.
//
// Deprecated: Use NewInflightTracker.
func NewFlights(first uint64) *InflightTracker { return NewInflightTracker(first) }

// Unsure is the former name of Recovering.
//
// Deprecated: Use Recovering.
func (r *Replica) Unsure() bool { return r.Recovering() }

// FormerLives is the former name of OldIncarnations.
//
// Deprecated: Use OldIncarnations.
func (r *Replica) FormerLives(t wire.Target, minActors int) causal.Context {
	return r.OldIncarnations(t, minActors)
}

// Raise is the former name of RaiseGeneration.
//
// Deprecated: Use [InflightTracker.RaiseGeneration].
func (f *InflightTracker) Raise(g uint64) { f.RaiseGeneration(g) }

// Runs is the former name of FormatDots.
//
// Deprecated: Use [FormatDots].
func Runs(dots causal.Dots) []string { return FormatDots(dots) }

// ReadQuick is the former name of ReadCached.
//
// Deprecated: Use [Replica.ReadCached].
func (r *Replica) ReadQuick(payload, dst []byte) ([]byte, bool) { return r.ReadCached(payload, dst) }

// ApplyQuick is the former name of ApplyAsync.
//
// Deprecated: Use [Replica.ApplyAsync].
func (r *Replica) ApplyQuick(from string, payload []byte, done func(error)) bool {
	return r.ApplyAsync(from, payload, done)
}

// Handle answers a message of another node. handled is false if Handlers has no function for it.
//
// Deprecated: Use [Replica.Handlers].
func (r *Replica) Handle(ctx context.Context, from string, m wire.Message) (reply wire.Message, handled bool, err error) {
	mux := r.Handlers()
	if mux[m.Kind()] == nil {
		return nil, false, nil
	}
	reply, err = mux.Handle(ctx, from, m)
	return reply, true, err
}

// FillGap appends versions of a key to the version log, and waits for the sync.
//
// Deprecated: Use [Replica.FillGaps].
func (r *Replica) FillGap(ctx context.Context, t wire.Target, versions []causal.Version) error {
	fill := Fill{Ref: Ref(r.opts.View(), t, ""), Versions: versions}
	if err := r.FillGaps(ctx, []Fill{fill}); err != nil {
		return fmt.Errorf("fill a gap in the version log: %w", err)
	}
	return r.opts.Store.Flush(ctx)
}

// reportGap calls the deprecated Options.OnGap if an update has missed versions.
func (r *Replica) reportGap(ref store.Ref, missed causal.Dots) {
	if r.opts.OnGap != nil && !missed.Empty() {
		r.opts.OnGap(ref.Keyspace, ref.Key, missed)
	}
}
