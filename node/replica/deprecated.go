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
// Deprecated: Use [Replica.Completeness].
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

// Refill reports the progress of filling a replaced disk.
//
// Deprecated: Use Options.Backlog.
type Refill interface {
	Refilling() bool
	MissingSources(id store.TreeID) []string
}

// Recovering reports whether this node is comparing its replicas with the other members.
//
// Deprecated: Use [Replica.Completeness].
func (r *Replica) Recovering() bool {
	return r.backlog().Recovering() || (r.opts.Unsure != nil && r.opts.Unsure())
}

// hasDeprecatedState reports whether the deprecated options say that some replica is incomplete.
func (r *Replica) hasDeprecatedState() bool {
	return (r.opts.Unsure != nil && r.opts.Unsure()) || (r.opts.Refill != nil && r.opts.Refill().Refilling())
}

func (r *Replica) deprecatedCompleteness(id store.TreeID) Completeness {
	c := Completeness{Recovering: r.Recovering()}
	if r.opts.Refill != nil {
		c.MissingSources = r.opts.Refill().MissingSources(id)
	}
	return c
}

// Witness keeps values outside the data directory.
//
// Deprecated: A node trusts an intact disk, and uses no witness.
type Witness interface {
	Load(name string) []byte
	Save(name string, value []byte) error
}

// Unproven reports false.
//
// Deprecated: A node trusts an intact disk.
func (v *Voter) Unproven() bool { return false }

// MarkComplete does nothing.
//
// Deprecated: A node trusts an intact disk.
func (v *Voter) MarkComplete() {}

// Stamp syncs all earlier writes.
//
// Deprecated: Use [store.Store.Flush].
func (v *Voter) Stamp(ctx context.Context) error { return v.opts.Store.Flush(ctx) }
