package membership

import (
	"context"
	"time"

	"dynamo/node/cluster"
)

const (
	// resizeTimeout bounds how long ResizeKeyspace waits.
	resizeTimeout      = 10 * time.Second
	resizePollInterval = 50 * time.Millisecond
)

// ResizeKeyspace is cluster.State.UpdateKeyspace for a change of N. It returns when the new owners have
// all data, or after ten seconds while the change continues in the background.
func (m *Mover) ResizeKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error) {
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
