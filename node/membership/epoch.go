package membership

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/wire"
)

// Epochs are the garbage collection epochs of the metadata.
type Epochs interface {
	EpochDue() bool
	BeginCleanEpoch(ctx context.Context) error
}

// advanceEpoch begins a clean epoch if one is due and every copy is on its owners.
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
