package coordinator

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/replica"
)

// readCluster answers reads from fixed objects, after the delays in fakeCluster.answers.
type readCluster struct {
	fakeCluster
	objects    map[string]causal.Object
	recovering string
	full       []string
	// messages counts requests by node, and repaired lists the targets of read repair.
	messages map[string]int
	repaired []string
}

func (s *readCluster) coordinator() *Coordinator {
	c := s.coordinatorOver(s)
	s.messages, c.settings.Local = map[string]int{}, s
	c.settings.Stale = func(node string, _ wire.Target, _ causal.Object, _ uint64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.repaired = append(s.repaired, node)
	}
	c.replicas = replicas.New(c.settings.forReplicas(), c.peers)
	return c
}

func (s *readCluster) KeyCompleteness(wire.Target) replica.Completeness {
	return replica.Completeness{Recovering: s.recovering == "n1", Full: slices.Contains(s.full, "n1")}
}

func (s *readCluster) ReadHashed(wire.Target, bool) (causal.Object, causal.Hash, error) {
	return s.objects["n1"], s.objects["n1"].Hash(), nil
}

func (s *readCluster) AwaitDurable(context.Context, wire.Target, bool) error { return nil }

func (s *readCluster) Call(_ context.Context, node string, m wire.Message) (wire.Message, error) {
	s.mu.Lock()
	s.messages[node]++
	how := s.answers[node]
	s.mu.Unlock()
	time.Sleep(how.after)
	many, ok := m.(*wire.ReadMany)
	switch {
	case !ok:
		return s.reply(node, m.(*wire.Read)), how.err
	}
	out := &wire.ReadManyReply{}
	for _, read := range many.Reads[:min(len(many.Reads), 10)] {
		out.Replies = append(out.Replies, s.reply(node, read))
	}
	return out, how.err
}

func (s *readCluster) reply(node string, m *wire.Read) *wire.ReadReply {
	o := s.objects[node]
	r := &wire.ReadReply{Hash: o.Hash(), Full: slices.Contains(s.full, node), Unsure: node == s.recovering}
	if m.Bare {
		o = o.WithoutPast()
	}
	if m.WantObject && m.Known != r.Hash && !o.IsZero() {
		r.Object = causal.AppendObject(nil, o)
	}
	return r
}

func readPlan(r int, primaries ...string) *plan.Plan {
	p := &plan.Plan{List: primaries, Owners: len(primaries), R: r, Options: plan.Options{Sloppy: true}}
	p.Keyspace.Remembers = true
	return p
}

// overwritten returns an object with one version and a past.
func overwritten(seq uint64) (o causal.Object) {
	for range 2 {
		o, _ = o.PutWithHistory(o.Basis(), causal.Actor{Seq: seq}, causal.Value{Bytes: fmt.Append(nil, seq)})
	}
	return o
}

// TestReadAllCombinations tries every assignment of four objects to three replicas, every R, and
// every order of replies, with and without a local copy. The last delay makes a read overdue.
func TestReadAllCombinations(t *testing.T) {
	a, b := overwritten(1), overwritten(2)
	objects := []causal.Object{{}, a, b, a.Join(b)}
	orders := [][3]time.Duration{{1, 2, 9}, {1, 9, 2}, {2, 1, 9}, {2, 9, 1}, {9, 1, 2}, {9, 2, 1}}
	synctest.Test(t, func(t *testing.T) {
		for _, nodes := range [][]string{{"n1", "n2", "n3"}, {"n2", "n3", "n4"}} {
			for _, order := range orders {
				for i := range 64 * 3 * 2 {
					s := &readCluster{objects: map[string]causal.Object{}}
					s.answers = map[string]fakeReply{}
					for j, node := range nodes {
						s.objects[node], s.answers[node] = objects[i>>(2*j)&3], fakeReply{after: order[j] * time.Millisecond}
					}
					checkRead(t, s, readPlan(1+i/64%3, nodes...), i >= 64*3)
				}
			}
		}
	})
}

func checkRead(t *testing.T, s *readCluster, p *plan.Plan, minimal bool) {
	t.Helper()
	c := s.coordinator()
	f, err := c.replicas.Read(t.Context(), p, replicas.Query{Minimal: minimal})
	got := f.Object
	c.Close()
	var all causal.Object
	included, asked := 0, map[causal.Hash]bool{}
	for node, o := range s.objects {
		all = all.Join(o)
		if got.Context.Covers(o.Context) {
			included++
		}
		if node == "n1" || s.messages[node] > 0 {
			asked[o.Hash()] = true
		}
		if n := c.peers.StatsOf(node).Inflight.Load(); n != 0 {
			t.Fatalf("%d reads of %s remain in flight", n, node)
		}
	}
	if err != nil || included < p.R || (len(got.Versions) > 1 && !got.Equal(all)) {
		t.Fatalf("R=%d of %v: got %v, %v", p.R, s.objects, got, err)
	}
	for node, o := range s.objects {
		if want := len(asked) > 1 && !o.Equal(all); slices.Contains(s.repaired, node) != want {
			t.Fatalf("R=%d of %v: repaired %v", p.R, s.objects, s.repaired)
		}
	}
}

func TestReadDoesNotCountRecoveringReplica(t *testing.T) {
	for _, node := range []string{"n1", "n2"} {
		synctest.Test(t, func(t *testing.T) {
			s := &readCluster{recovering: node, objects: map[string]causal.Object{"n3": overwritten(1)}}
			s.answers = map[string]fakeReply{"n3": {after: time.Second}}
			c := s.coordinator()
			defer c.Close()
			if f, err := c.replicas.Read(t.Context(), readPlan(2, "n1", "n2", "n3"), replicas.Query{}); err != nil || f.Object.IsZero() {
				t.Errorf("%s is recovering: got %v, %v; want the object of n3", node, f.Object, err)
			}
		})
	}
}

func TestReadsAvoidSlowReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fast, reads, fullReadInterval = 200 * time.Microsecond, 1000, 128
		s := &readCluster{}
		c := s.coordinator()
		defer c.Close()
		run := func(latency time.Duration) (toN2, toN3 int, longest time.Duration) {
			s.mu.Lock()
			s.answers = map[string]fakeReply{"n2": {after: fast}, "n3": {after: latency}}
			clear(s.messages)
			s.mu.Unlock()
			for range reads {
				start := time.Now()
				if _, err := c.replicas.Read(t.Context(), readPlan(2, "n1", "n2", "n3"), replicas.Query{Minimal: true}); err != nil {
					t.Fatal(err)
				}
				longest = max(longest, time.Since(start))
				time.Sleep(time.Second)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.messages["n2"], s.messages["n3"], longest
		}
		if n2, n3, _ := run(fast); min(n2, n3) < reads/2 || n2+n3 != reads+reads/fullReadInterval {
			t.Errorf("healthy replicas got %d and %d of %d reads", n2, n3, reads)
		}
		if _, n3, longest := run(90 * time.Millisecond); n3 > reads/50 || longest > calls.MinOverdue+fast {
			t.Errorf("the slow replica got %d of %d reads, and one read took %v", n3, reads, longest)
		}
		if _, n3, _ := run(fast); n3 < reads/5 {
			t.Errorf("the replica got %d of %d reads after it recovered", n3, reads)
		}
	})
}

// A reply from a full disk costs a second round trip, which a distant queue cannot afford for each commit group.
func TestReadsAvoidFullReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, reads = 100 * time.Microsecond, 500
		s := &readCluster{full: []string{"n3"}}
		s.answers = map[string]fakeReply{"n2": {after: roundTrip}, "n3": {after: roundTrip}}
		c := s.coordinator()
		defer c.Close()
		run := func() (toN3 int) {
			clear(s.messages)
			for range reads {
				if _, err := c.replicas.Read(t.Context(), readPlan(2, "n1", "n2", "n3"), replicas.Query{Minimal: true}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			return s.messages["n3"]
		}
		if toN3 := run(); toN3 > reads/50 {
			t.Errorf("the full replica got %d of %d reads", toN3, reads)
		}
		s.full = nil
		if toN3 := run(); toN3 < reads/3 {
			t.Errorf("the replica got %d of %d reads after it had space again", toN3, reads)
		}
	})
}

func TestReadThatNeedsFullReplicaTakesOneRoundTrip(t *testing.T) {
	for _, full := range [][]string{{"n1"}, {"n1", "n2"}, {"n2", "n3"}} {
		test := func(t *testing.T) {
			const roundTrip = 10 * time.Millisecond
			s := &readCluster{full: full}
			s.answers = map[string]fakeReply{"n2": {after: roundTrip}, "n3": {after: roundTrip}}
			c := s.coordinator()
			defer c.Close()
			p := readPlan(2, "n1", "n2", "n3")
			p.Keyspace.N, p.List = 3, append(p.List, "fallback")
			read := func() time.Duration {
				start := time.Now()
				f, err := c.replicas.Read(t.Context(), p, replicas.Query{Minimal: true})
				if err != nil || len(f.Answers) != 3 {
					t.Errorf("got the answers %v and %v", f.Answers, err)
				}
				return time.Since(start)
			}
			read() // learns which disks are full
			if took := read(); took != roundTrip {
				t.Errorf("the read took %v, want %v", took, roundTrip)
			}
		}
		t.Run(fmt.Sprint(full), func(t *testing.T) { synctest.Test(t, test) })
	}
}

// nearestNode puts one node into the zone of this node.
type nearestNode struct {
	calls.Members
	id string
}

func (m nearestNode) Farness(id string) int {
	if id == m.id {
		return 0
	}
	return 1
}

// A node that is down keeps its statistics, among them that its disk was full.
func TestReadBesideDownAndFullReplicasTakesOneRoundTrip(t *testing.T) {
	for name, test := range map[string]struct {
		primaries []string
		full      string
		sloppy    bool
	}{
		"the full replica is down":  {[]string{"n2", "n3", "n4"}, "n2", false},
		"another replica is down":   {[]string{"n1", "n2", "n3"}, "n3", true},
		"and this node has no copy": {[]string{"n2", "n3", "n4"}, "n3", true},
	} {
		run := func(t *testing.T) {
			const roundTrip = 10 * time.Millisecond
			s := &readCluster{full: []string{test.full}, objects: map[string]causal.Object{}}
			s.answers = map[string]fakeReply{"n2": {after: time.Minute, err: peer.ErrUnreachable}}
			for _, node := range []string{"n1", "n3", "n4", "fallback"} {
				s.answers[node], s.objects[node] = fakeReply{after: roundTrip}, overwritten(1)
			}
			c := s.coordinator()
			defer time.Sleep(time.Minute) // for the calls to n2
			defer c.Close()
			s.timeouts = map[string]int{"n2": 2}
			c.peers.StatsOf(test.full).Full.Store(true)
			for node := range s.answers {
				c.peers.StatsOf(node).Record(roundTrip)
			}
			c.peers.Members = nearestNode{c.peers.Members, "n2"}
			p := readPlan(2, test.primaries...)
			p.Keyspace.N, p.List = 3, append(p.List, "fallback")
			p.Sloppy = test.sloppy
			for range 4 {
				start := time.Now()
				_, err := c.replicas.Read(t.Context(), p, replicas.Query{Minimal: true})
				if took := time.Since(start); err != nil || took != roundTrip {
					t.Errorf("the read took %v, want %v; error %v", took, roundTrip, err)
				}
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, run) })
	}
}

func TestRankingPrefersIdleReplicas(t *testing.T) {
	c := (&fakeCluster{}).coordinator()
	defer c.Close()
	c.peers.StatsOf("n2").Inflight.Add(2)
	c.peers.StatsOf("n3").Inflight.Add(1)
	for turn := range uint64(4) {
		if got, _ := c.peers.RankForRead([]string{"n3", "n1", "n2", "n4"}, 2, turn); fmt.Sprint(got) != "[n4 n3 n2 n1]" {
			t.Errorf("turn %d: got %v", turn, got)
		}
	}
}

func TestReadMany(t *testing.T) {
	const keys = 40
	for name, c := range map[string]struct {
		node            string
		valueBytes      int
		found, messages int
	}{
		"truncated replies continue":    {node: "n2", found: keys, messages: 4},
		"memory limit":                  {node: "n2", valueBytes: 1 << 20, found: 20, messages: 2},
		"memory limit for local copies": {node: "n1", valueBytes: 1 << 20, found: 16},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, causal.Value{Bytes: make([]byte, c.valueBytes)})
			s := &readCluster{objects: map[string]causal.Object{c.node: o, "n9": overwritten(2)}}
			co, p, found := s.coordinator(), readPlan(1, c.node), 0
			p.List = append(p.List, "n9") // this fallback must not count for a healthy primary
			co.replicas.ReadMany(t.Context(), slices.Repeat([]*plan.Plan{p}, keys), func(int) replicas.Query { return replicas.Query{Minimal: true} }, func(int, replicas.Findings) { found++ })
			co.Close()
			if found != c.found || s.messages[c.node] != c.messages {
				t.Errorf("%s: read %d keys with %v messages, want %d with %d", name, found, s.messages, c.found, c.messages)
			}
		})
	}
}
