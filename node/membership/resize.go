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
	// resizePatience bounds how long a change of N is waited for, resizeLook is the pause between two looks.
	resizePatience = 10 * time.Second
	resizeLook     = 50 * time.Millisecond
)

// Resize changes a keyspace and its N. It returns when the owners by the new N have all data, or after ten seconds: the change goes on
// then. It is refused while a member that answers runs a release that does not know how.
func (m *Mover) Resize(ctx context.Context, k cluster.Keyspace) (*cluster.View, error) {
	if err := m.outdated(m.o.State.View()); err != nil {
		return nil, &problem.Error{Code: problem.Conflict, Detail: err.Error(), Err: err}
	}
	v, err := m.o.State.ResizeKeyspace(ctx, k)
	if err != nil {
		return nil, err
	}
	patience := time.NewTimer(resizePatience)
	defer patience.Stop()
	look := time.NewTicker(resizeLook)
	defer look.Stop()
	for {
		if ks, ok := v.Keyspace(k.Name); !ok || !ks.Resizing() {
			return v, nil
		}
		select {
		case <-ctx.Done():
			return v, nil
		case <-m.ctx.Done():
			return v, nil
		case <-patience.C:
			return v, nil
		case <-look.C:
			v = m.o.State.View()
		}
	}
}

// errOutdated is what keeps N from changing while some nodes are not upgraded.
var errOutdated = errors.New("it runs an older release, in which n of a keyspace cannot change: upgrade it first")

// outdated returns an error that wraps errOutdated if a member answers that it does not know of changes of N.
func (m *Mover) outdated(v *cluster.View) error {
	for _, r := range m.broadcast(cluster.IDs(v.Members), &wire.MoveState{Rings: v.Rings(), Resizes: true}) {
		if errors.Is(r.Err, errOutdated) {
			return r.Err
		}
	}
	return nil
}

// resizing says what keyspaces wait for whose N changes.
func (m *Mover) resizing(v *cluster.View, away []string) []schema.WaitReason {
	var out []schema.WaitReason
	for _, ks := range v.Keyspaces() {
		if ks.Resizing() {
			w := schema.WaitReason{Keyspace: ks.Name, Status: "moving", For: fmt.Sprintf("its data to be on the owners by n=%d", ks.N)}
			out = append(out, m.waiting(v, w, away))
		}
	}
	return out
}
