package node

import (
	"context"
	"errors"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/admit"
	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// ErrRestart is passed to [Options.Fatal] after an administrator has joined a node that was refused
// because of its database. Close the node and open it again: it then sets the database aside.
var ErrRestart = admit.ErrRestart

// directoryCheckInterval is the pause between checks that the data directory is still in place.
const directoryCheckInterval = time.Second

// Readiness returns the error that /readyz reports, or nil if the node can coordinate requests.
func (n *Node) Readiness() error { return n.readiness() }

// GCEpochs returns the garbage collection epoch of this node's disk, and the oldest epoch that
// the node accepts from a snapshot.
func (n *Node) GCEpochs() (current, oldest uint64) {
	v := n.state.View()
	return v.Epoch(), v.Horizon()
}

// openDatabase opens the store. If the last run ended with ErrRestart, it starts an empty one.
func (n *Node) openDatabase() (*store.Store, error) {
	o := n.storeOptions()
	s, err := store.Open(o)
	if err != nil {
		return nil, err
	}
	setAside, err := admit.MustSetAside(s)
	if err == nil && (!setAside || s.Restored()) {
		return s, nil
	}
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	if err := store.SetAside(o, "db.refused-"+n.o.Now().UTC().Format("20060102T150405.000Z")); err != nil {
		return nil, err
	}
	return store.Open(o)
}

func (n *Node) openAdmission() error {
	c, err := admit.Open(admit.Options{
		Self:    n.o.ID,
		File:    n.o.Cluster,
		State:   n.state,
		Disk:    n.store,
		Hello:   n.hello,
		Probe:   n.probe,
		Recover: func() { n.repairer.Recover() },
		Logger:  n.log,
		Ping: func(ctx context.Context, node string) error {
			if !n.connected.Load() {
				return peer.ErrUnreachable
			}
			_, err := n.transport.Call(ctx, node, &wire.Ping{})
			return err
		},
	})
	n.admission = c
	return err
}

func (n *Node) runAdmission(*jobs.Job) {
	n.wg.Go(func() {
		for jobs.Pause(n.ctx, directoryCheckInterval) {
			n.store.CheckDirectory()
		}
	})
	if err := n.admission.Run(n.ctx); err != nil {
		n.die(err)
	}
}

// outside reports whether the node is excluded from its cluster. cluster.State may call it before
// Open has finished.
func (n *Node) outside() bool { return !n.connected.Load() || n.admission.Refusal() != nil }

// admitHello runs the checks of the handshake that every release understands.
func (n *Node) admitHello(h peer.Hello) error {
	if err := n.format.AdmitHandshake(h.Node, cluster.AnnouncedFormat(h.Nonce)); err != nil {
		return outsider{err}
	}
	err := n.admission.AdmitHello(h)
	switch {
	case errors.Is(err, cluster.ErrStaleIdentity):
		return staleIdentity{err}
	case errors.Is(err, cluster.ErrNotMember):
		return outsider{err}
	}
	return err
}

// staleIdentity tells the peer that its data directory is an old copy.
type staleIdentity struct{ error }

// Stale is checked by package peer.
func (staleIdentity) Stale() bool { return true }

// outsider tells the peer that it is not a member.
type outsider struct{ error }

// Outsider is checked by package peer.
func (outsider) Outsider() bool { return true }
