package membership

import (
	"context"
	"errors"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

const (
	// resizeTimeout bounds how long ResizeKeyspace waits.
	resizeTimeout      = 10 * time.Second
	resizePollInterval = 50 * time.Millisecond
)

// ResizeKeyspace is cluster.State.UpdateKeyspace for a change of N. It returns when the new owners have
// all data, or after ten seconds while the change continues in the background. It fails if a reachable
// member runs a release that cannot change N.
func (m *Mover) ResizeKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error) {
	if err := m.checkResizeSupport(m.opts.State.View()); err != nil {
		return nil, &problem.Error{Code: problem.Conflict, Detail: err.Error(), Err: err}
	}
	v, err := m.opts.State.UpdateKeyspace(ctx, name, edit)
	if err != nil {
		return nil, err
	}
	timeout := time.NewTimer(resizeTimeout)
	defer timeout.Stop()
	poll := time.NewTicker(resizePollInterval)
	defer poll.Stop()
	for {
		if ks, ok := v.Keyspace(name); !ok || !ks.Resizing() {
			return v, nil
		}
		select {
		case <-ctx.Done():
			return v, nil
		case <-m.ctx.Done():
			return v, nil
		case <-timeout.C:
			return v, nil
		case <-poll.C:
			v = m.opts.State.View()
		}
	}
}

// Resize replaces all options of a keyspace, including its N.
//
// Deprecated: Use [Mover.ResizeKeyspace], which does not undo concurrent changes.
func (m *Mover) Resize(ctx context.Context, k cluster.Keyspace) (*cluster.View, error) {
	return m.ResizeKeyspace(ctx, k.Name, func(_ *cluster.View, current *cluster.Keyspace) error {
		*current = k
		return nil
	})
}

var errOutdated = errors.New("it runs an older release, in which n of a keyspace cannot change: upgrade it first")

// checkResizeSupport returns an error wrapping errOutdated if a member does not support changing N.
func (m *Mover) checkResizeSupport(v *cluster.View) error {
	for _, r := range m.broadcast(cluster.IDs(v.Members), &wire.MoveState{Rings: v.Rings(), Resizes: true}) {
		if errors.Is(r.Err, errOutdated) {
			return r.Err
		}
	}
	return nil
}
