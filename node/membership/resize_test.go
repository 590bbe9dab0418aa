package membership

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// fakeMembers answers MoveState. The members in old do not support changing N.
type fakeMembers struct {
	old    map[string]bool
	sweeps uint64
}

func (m *fakeMembers) Call(_ context.Context, node string, q wire.Message) (wire.Message, error) {
	s, ok := q.(*wire.MoveState)
	if !ok || (m.old[node] && s.Resizes) {
		return nil, &problem.Error{Code: problem.BadRequest, Detail: "unknown flags"}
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

// Resize fails if a reachable member does not support it, and otherwise waits for completion.
func TestResizeRequiresUpgradedMembers(t *testing.T) {
	for _, old := range []string{"", "n2"} {
		synctest.Test(t, func(t *testing.T) {
			s := threeMembers(t)
			m := Start(Options{
				Self: "n1", State: s, Transport: serialTransport{&fakeMembers{old: map[string]bool{old: true}}, make(chan struct{}, 1)},
				Every: time.Second, CallTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
			})
			k, _ := s.View().Keyspace(config.DefaultKeyspace)
			k.N, k.R, k.W = 3, 2, 2
			v, err := m.Resize(t.Context(), k)
			if e, ok := errors.AsType[*problem.Error](err); old != "" && (!ok || e.Code != problem.Conflict || !strings.Contains(e.Detail, "node n2: it runs an older release") || s.View().Moving()) {
				t.Errorf("with an old node: %v", err)
			}
			if old == "" {
				if k, _ = v.Keyspace(config.DefaultKeyspace); err != nil || k.N != 3 || k.Resizing() {
					t.Errorf("unexpected result: %+v, %v", k, err)
				}
			}
			m.Close()
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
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
