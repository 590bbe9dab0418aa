package membership

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
)

// Epochs is the part of the cluster metadata that advances the garbage collection epoch.
type Epochs interface {
	EpochDue() bool
	BeginCleanEpoch(ctx context.Context) error
}

// advanceEpoch begins a new garbage collection epoch if it is due, all members are reachable, and
// none of them stores hints or replicas that it does not own.
func (m *Mover) advanceEpoch(v *cluster.View) {
	if !m.opts.State.EpochDue() || len(m.unreachableAdvice(v)) > 0 {
		return
	}
	replies, err := m.askAll(v, &wire.MoveState{Rings: v.Rings()})
	for _, r := range replies {
		if r.Foreign > 0 || r.Hints > 0 {
			return
		}
	}
	if err == nil {
		err = m.opts.State.BeginCleanEpoch(m.ctx)
	}
	if err != nil {
		m.opts.Logger.Debug("failed to advance the garbage collection epoch", "err", err)
	}
}
