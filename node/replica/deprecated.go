package replica

import (
	"dynamo/node/causal"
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
