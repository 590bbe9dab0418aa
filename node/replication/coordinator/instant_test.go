package coordinator

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/clock"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/tests/teststate"
)

// instantCluster is three healthy replicas that acknowledge a write before the call returns. It starts no
// goroutine and does not allocate, so that a test counts only the allocations of the coordinator.
type instantCluster struct {
	Local
	view    *cluster.View
	results []replica.Result
	// writes counts the calls of Write.
	writes int
}

func (s *instantCluster) View() *cluster.View { return s.view }

func (*instantCluster) Reachable(string) bool { return true }

func (*instantCluster) Observe(string, error) {}

func (*instantCluster) Distance(string) time.Duration { return 0 }

func (*instantCluster) Farness(string) int { return 0 }

func (s *instantCluster) Write(_ context.Context, _ []replica.Write, onSync func(error)) []replica.Result {
	s.writes++
	onSync(nil)
	return s.results
}

func (*instantCluster) Send(node string, _ wire.Message, _ time.Duration, h peer.ReplyHandler) peer.PendingCall {
	h.OnReply(node, &wire.Ack{}, nil)
	return peer.PendingCall{}
}

// startInstantCluster returns the coordinator of n1, with the keyspace notes.
func startInstantCluster(t *testing.T) (*Coordinator, *instantCluster) {
	file := &config.Cluster{Name: "demo", Partitions: 16, Replication: config.Replication{N: 3, R: 2, W: 2}, Limits: config.DefaultLimits()}
	for _, id := range []string{"n1", "n2", "n3"} {
		file.Nodes = append(file.Nodes, config.Node{ID: id, Zone: "a", Weight: 1})
	}
	keyspace := file.NewKeyspace("notes")
	keyspace.Conflict = config.PolicySiblings
	file.Keyspaces = append(file.Keyspaces, keyspace)

	value := causal.Value{Bytes: []byte("v")}
	stored, _ := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, value)
	s := &instantCluster{
		view:    teststate.Open(t, file, time.Now).View(),
		results: []replica.Result{{Written: replica.Written{Object: stored, Seen: stored.Basis()}}},
	}
	logger := slog.New(slog.DiscardHandler)
	c := New(Settings{
		Self: "n1", Members: s, Sender: s, Local: s, Limits: file.Limits, Logger: logger,
		Merger: conflict.New(conflict.Options{Now: time.Now, Logger: logger}), Flights: replica.NewInflightTracker(1), Tokens: causal.NewTokenKey("demo", "secret"),
		Now: time.Now, ClusterNow: time.Now, Timestamp: time.Now, Expiry: clock.New(time.Now),
		Foreground: func(time.Duration) {},
		Barred:     func() error { return nil },
		Restarted:  func() bool { return false },
		RandN:      func(uint64) uint64 { return 0 },
	})
	t.Cleanup(c.Close)
	return c, s
}

// resumedContext is a context whose deadline has passed during a pause, and whose timer has not fired yet.
type resumedContext struct{ context.Context }

func (resumedContext) Deadline() (time.Time, bool) { return time.Now().Add(-time.Second), true }

func TestWriteIsNotAppliedAfterItsDeadline(t *testing.T) {
	c, s := startInstantCluster(t)
	ctx := resumedContext{t.Context()}
	req := WriteRequest{Keyspace: "notes", Key: []byte("k"), Value: causal.Value{Bytes: []byte("v")}}
	if _, err := c.Write(ctx, req); err == nil || s.writes > 0 {
		t.Fatalf("a single write: got %v after %d local writes", err, s.writes)
	}
	if results := c.WriteMany(ctx, []WriteRequest{req}, BatchOptions{}); !results[0].Alone || s.writes > 0 {
		t.Errorf("a batch: got %+v after %d local writes", results[0], s.writes)
	}
}
