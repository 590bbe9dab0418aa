package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

const (
	// resizeTimeout bounds how long Resize waits.
	resizeTimeout      = 10 * time.Second
	resizePollInterval = 50 * time.Millisecond
)

// Resize updates a keyspace, including its N. It returns when the new owners have all data, or
// after ten seconds while the change continues in the background. It fails if a reachable member
// runs a release that cannot change N.
func (m *Mover) Resize(ctx context.Context, k cluster.Keyspace) (*cluster.View, error) {
	if err := m.checkResizeSupport(m.opts.State.View()); err != nil {
		return nil, &problem.Error{Code: problem.Conflict, Detail: err.Error(), Err: err}
	}
	v, err := m.opts.State.ResizeKeyspace(ctx, k)
	if err != nil {
		return nil, err
	}
	timeout := time.NewTimer(resizeTimeout)
	defer timeout.Stop()
	poll := time.NewTicker(resizePollInterval)
	defer poll.Stop()
	for {
		if ks, ok := v.Keyspace(k.Name); !ok || !ks.Resizing() {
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

// resizeWaits returns a wait reason for each keyspace whose N is changing.
func (m *Mover) resizeWaits(v *cluster.View, unreachable []string) []schema.WaitReason {
	var out []schema.WaitReason
	for _, ks := range v.Keyspaces() {
		if ks.Resizing() {
			w := schema.WaitReason{Keyspace: ks.Name, Status: "moving", For: fmt.Sprintf("its data to be replicated with n=%d", ks.N)}
			out = append(out, m.explainWait(v, w, unreachable))
		}
	}
	return out
}
