//go:build !race

package coordinator

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"dynamo/node/causal"
	"dynamo/node/clock"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/conflict"
	"dynamo/node/peer"
	"dynamo/node/replica"
	"dynamo/node/wire"
	"dynamo/tests/teststate"
)

// instantCluster is three healthy replicas that acknowledge a write before the call returns. It starts no
// goroutine and does not allocate, so that a test counts only the allocations of the coordinator.
type instantCluster struct {
	Local
	view    *cluster.View
	results []replica.Result
}

func (s *instantCluster) View() *cluster.View         { return s.view }
func (*instantCluster) Reachable(string) bool         { return true }
func (*instantCluster) Observe(string, error)         {}
func (*instantCluster) Distance(string) time.Duration { return 0 }
func (*instantCluster) Farness(string) int            { return 0 }

func (s *instantCluster) Write(_ context.Context, _ []replica.Write, onSync func(error)) []replica.Result {
	onSync(nil)
	return s.results
}

func (*instantCluster) Send(node string, _ wire.Message, _ time.Duration, h peer.ReplyHandler) peer.PendingCall {
	h.OnReply(node, &wire.Ack{}, nil)
	return peer.PendingCall{}
}

// A pointer to the state of a write can move all of it to the heap, and the compiler does not warn.
func TestPlainPutAllocations(t *testing.T) {
	const maxAllocs = 10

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
	defer c.Close()

	// On a stalled machine, a write could otherwise reach the default request timeout.
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	req := WriteRequest{Keyspace: "notes", Key: []byte("k"), Value: value}
	allocs := testing.AllocsPerRun(1000, func() {
		if _, err := c.Write(ctx, req); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > maxAllocs {
		t.Errorf("a plain PUT makes %v allocations, want at most %d", allocs, maxAllocs)
	}
}
