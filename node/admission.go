package node

import (
	"context"
	"errors"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/admit"
	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// ErrRestart is passed to [Options.Fatal] after an administrator has joined a node that was refused
// because of its database. Close the node and open it again: it then sets the database aside.
var ErrRestart = admit.ErrRestart

// directoryCheckInterval is the pause between checks that the data directory is still in place.
const directoryCheckInterval = time.Second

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
