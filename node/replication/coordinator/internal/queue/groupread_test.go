package queue

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/replica"
)

// fakeCluster is the replicas and the failure detector of n1, which has no object itself.
type fakeCluster struct {
	*replica.Replica // nil; a read needs only the methods below
	objects          map[string]causal.Object
	// delays has the time that a node takes to answer.
	delays map[string]time.Duration
	// The node cutOff is unreachable until healAt.
	cutOff string
	healAt time.Time
}

func (s *fakeCluster) Reachable(id string) bool {
	return id != s.cutOff || !time.Now().Before(s.healAt)
}
func (*fakeCluster) Observe(string, error)         {}
func (*fakeCluster) Distance(string) time.Duration { return 0 }
func (*fakeCluster) Farness(string) int            { return 0 }

func (*fakeCluster) KeyCompleteness(wire.Target) replica.Completeness      { return replica.Completeness{} }
func (*fakeCluster) AwaitDurable(context.Context, wire.Target, bool) error { return nil }

func (*fakeCluster) ReadHashed(wire.Target, bool) (o causal.Object, _ causal.Hash, _ error) {
	return o, o.Hash(), nil
}

func (s *fakeCluster) Call(_ context.Context, node string, m wire.Message) (wire.Message, error) {
	time.Sleep(s.delays[node])
	o, read := s.objects[node], m.(*wire.Read)
	reply := &wire.ReadReply{Hash: o.Hash()}
	if read.WantObject && read.Known != reply.Hash && !o.IsZero() {
		reply.Object = causal.AppendObject(nil, o)
	}
	return reply, nil
}

// newGroup returns a commit group on n1, for a key with the given preference list, three primaries and an R of 2.
func (s *fakeCluster) newGroup(t *testing.T, nodes ...string) *commitGroup {
	const timeout = 5 * time.Second
	sender, _ := peer.SenderFor(s) // synctest waits for its goroutines
	peers := &calls.Peers{Self: "n1", Members: s, Transport: s, Sender: sender, Timeout: timeout, Work: calls.NewWorkGroup()}
	t.Cleanup(func() {
		peers.Work.Close()
		peers.Scheduler.Stop()
	})
	client := replicas.New(replicas.Settings{
		Local: s, Flights: replica.NewInflightTracker(1), Logger: slog.New(slog.DiscardHandler),
		Stale: func(string, wire.Target, causal.Object, uint64) {},
	}, peers)
	qs := New(Settings{Peers: peers, Learner: &learn.Learner{Replicas: client, Peers: peers}, Limits: config.Limits{RequestTimeout: timeout}})
	p := plan.Plan{List: nodes, Owners: 3, R: 2, Options: plan.Options{Sloppy: true}}
	p.Keyspace.Remembers = true
	return &commitGroup{qs: qs, ctx: t.Context(), p: plan.Request{Plan: p}}
}

// overwritten returns an object with one version and a past.
func overwritten(seq uint64) (o causal.Object) {
	for range 2 {
		o, _ = o.PutWithHistory(o.Basis(), causal.Actor{Seq: seq}, causal.Value{Bytes: []byte("v")})
	}
	return o
}

// A partition ends during a read that has skipped the only node with the missing version. The version may
// still arrive, so the write must not be refused as stale.
func TestSkippedNodeHasNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeCluster{objects: map[string]causal.Object{"n3": overwritten(1)}, cutOff: "n3", healAt: time.Now().Add(5 * time.Millisecond)}
		s.delays = map[string]time.Duration{"n2": 10 * time.Millisecond, "n4": 10 * time.Millisecond}
		g := s.newGroup(t, "n1", "n2", "n3", "n4")
		f, err := g.gather(nil, learn.Needs{Versions: s.objects["n3"].Live()})
		assert.OK(t, err)
		if f.AllAnswered && g.snapshot.IsZero() {
			t.Errorf("all nodes count as having answered, after the answers %v", f.Answers)
		}
	})
}

// Garbage collection has pruned the dots of an expired context, so no replica has them. The key's other writes wait
// until all replicas have said so.
func TestSearchForExpiredContextTakesOneRoundTrip(t *testing.T) {
	checkSearchTakesOneRoundTrip(t, causal.Object{}, causal.Token{Expired: true})
}

// Each commit group searches again for the versions that a deferred sibling awaits.
func TestSearchForDeferredSiblingTakesOneRoundTrip(t *testing.T) {
	draft := causal.Draft{Seen: overwritten(1).Live(), Deferred: true}
	snapshot, _ := causal.Object{}.PutBatch(causal.Batch{Drafts: []causal.Draft{draft}}, causal.Actor{Seq: 2})
	checkSearchTakesOneRoundTrip(t, snapshot, causal.Token{})
}

// checkSearchTakesOneRoundTrip lets a commit group search for a version that no replica has.
func checkSearchTakesOneRoundTrip(t *testing.T, snapshot causal.Object, clientContext causal.Token) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		s := &fakeCluster{delays: map[string]time.Duration{"n2": roundTrip, "n3": roundTrip}}
		g := s.newGroup(t, "n1", "n2", "n3")
		g.snapshot = snapshot
		for node := range s.delays {
			g.qs.Peers.StatsOf(node).Record(roundTrip)
		}
		entry := &Entry{State: learn.State{Ctx: t.Context()}}
		entry.ClientContext = clientContext
		for range 4 {
			start := time.Now()
			f, err := g.gather([]*Entry{entry}, learn.Needs{Versions: overwritten(1).Live()})
			assert.OK(t, err)
			if took := time.Since(start); took != roundTrip || !f.AllAnswered {
				t.Errorf("the search took %v, want %v; all have answered: %t", took, roundTrip, f.AllAnswered)
			}
		}
	})
}
