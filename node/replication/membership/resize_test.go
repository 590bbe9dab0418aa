package membership

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/wire"
)

// fakeMembers answers MoveState, and has nothing to report otherwise.
type fakeMembers struct {
	sweeps uint64
}

func (m *fakeMembers) Call(_ context.Context, node string, q wire.Message) (wire.Message, error) {
	if q.Kind() != wire.KindMoveState {
		return q.Kind().Reply().Empty(), nil
	}
	m.sweeps++
	return &wire.MoveStateReply{Begun: m.sweeps, Whole: m.sweeps}, nil
}

// serialTransport serves one call at a time.
type serialTransport struct {
	*fakeMembers
	turn chan struct{}
}

func (o serialTransport) Call(ctx context.Context, node string, q wire.Message) (wire.Message, error) {
	o.turn <- struct{}{}
	defer func() { <-o.turn }()
	return o.fakeMembers.Call(ctx, node, q)
}

func resizeToThree(ctx context.Context, m *Mover) (*cluster.View, error) {
	return m.ResizeKeyspace(ctx, config.DefaultKeyspace, func(_ *cluster.View, k *cluster.Keyspace) error {
		k.N, k.R, k.W = 3, 2, 2
		return nil
	})
}

func TestResizeWaitsForCompletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := threeMembers(t)
		m := Start(Options{
			Self: "n1", State: s, Transport: serialTransport{&fakeMembers{}, make(chan struct{}, 1)},
			Every: time.Second, CallTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
		})
		v, err := resizeToThree(t.Context(), m)
		if k, _ := v.Keyspace(config.DefaultKeyspace); err != nil || k.N != 3 || k.Resizing() {
			t.Errorf("unexpected result: %+v, %v", k, err)
		}
		m.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// threeMembers returns the state of n1 in a new three-node cluster.
func threeMembers(t *testing.T) *cluster.State {
	file := &config.Cluster{Name: "demo", Partitions: 16, Replication: config.Replication{N: 1, R: 1, W: 1}, Limits: config.DefaultLimits()}
	for _, id := range []string{"n1", "n2", "n3"} {
		file.Nodes = append(file.Nodes, config.Node{ID: id, Zone: "a", Weight: 1})
	}
	s, err := cluster.Open(cluster.Options{
		Self: "n1", File: file, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Load: func() ([]byte, bool, error) { return nil, false, nil }, Save: func([]byte) error { return nil },
	})
	assert.OK(t, err)
	return s
}
