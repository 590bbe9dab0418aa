package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
	"dynamo/tests/teststate"
)

// noGaps is the GapStore of tests that have none.
type noGaps struct{ GapStore }

func (noGaps) GapState() store.GapState { return store.GapState{} }

// gapTest has the real stores and replicas of n1, n2 and n3. The test runs each pass of n1 itself.
type gapTest struct {
	fakeMembers
	*Repairer
	t        testing.TB
	view     *cluster.View
	stores   map[string]*store.Store
	replicas map[string]*replica.Replica
	now      time.Time
	// failing nodes count as reachable, but do not answer.
	failing map[string]bool
	noRoom  error
	actors  uint64

	mu    sync.Mutex
	calls int
}

func newGapTest(t testing.TB) *gapTest {
	file := config.Builtin(t.TempDir())
	file.Partitions = 16
	for name, policy := range map[string]config.Policy{"notes": config.PolicySiblings, "last": config.PolicyLWW} {
		ks := file.NewKeyspace(name)
		ks.Conflict, ks.Ancestors = policy, true
		file.Keyspaces = append(file.Keyspaces, ks)
	}
	state := teststate.Open(t, file, time.Now)
	assert.OK(t, state.StartAncestors(t.Context()))
	g := &gapTest{
		t: t, view: state.View(), now: time.Unix(1e9, 0),
		stores: map[string]*store.Store{}, replicas: map[string]*replica.Replica{}, failing: map[string]bool{},
	}
	g.down = map[string]bool{}
	view, log := func() *cluster.View { return g.view }, slog.New(slog.DiscardHandler)
	for _, id := range []string{"n1", "n2", "n3"} {
		s, err := store.Open(store.Options{Dir: id, FS: vfs.NewMem(), Rand: testenv.Rand(id), Now: time.Now, OnFatal: func(err error) { t.Error(err) }})
		assert.OK(g.t, err)
		t.Cleanup(func() { assert.OK(g.t, s.Close()) })
		g.stores[id] = s
		g.replicas[id] = replica.New(replica.Options{Self: id, Store: s, Trees: s, View: view, Logger: log, Room: func(int) error { return g.noRoom }})
	}
	g.Repairer = newRepairer(Options{
		Self: "n1", Members: g, Transport: g, View: view, Trees: g.stores["n1"], Gaps: g.stores["n1"], History: g.replicas["n1"],
		Now: func() time.Time { return g.now }, Draw: func(n uint64) uint64 { return n - 1 }, Logger: log,
		Throttle: ThrottleOptions{Most: 1e12, Least: 1e12, Every: time.Second, Now: time.Now},
	})
	t.Cleanup(g.Close)
	return g
}

func (g *gapTest) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	g.mu.Lock()
	g.calls++
	g.mu.Unlock()
	switch {
	case g.failing[node]:
		return nil, context.DeadlineExceeded
	}
	return g.replicas[node].Handlers()[m.Kind()](ctx, "n1", m)
}

func (g *gapTest) target(keyspace, key string) wire.Target {
	ks, _ := g.view.Keyspace(keyspace)
	return wire.Target{Keyspace: keyspace, KeyspaceID: ks.ID(), Key: []byte(key)}
}

func (g *gapTest) apply(node string, t wire.Target, o causal.Object) {
	g.t.Helper()
	assert.OK(g.t, g.replicas[node].Apply(g.t.Context(), t, o, "", store.Buffered))
}

func (g *gapTest) newActor() causal.Actor {
	g.actors++
	return causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: g.actors}
}

// missWrites writes a key several times on the holders, and gives n1 only the last object. It returns all dots.
func (g *gapTest) missWrites(t wire.Target, times, valueBytes int, holders ...string) causal.Dots {
	var o causal.Object
	actor := g.newActor()
	for i := range times {
		value := causal.Value{Bytes: slices.Repeat([]byte{byte(i)}, valueBytes), TimeMs: uint64(i + 1)}
		if t.Keyspace == "last" {
			o, _ = o.Put(o.Context, actor, value)
		} else {
			o, _ = o.PutWithHistory(o.Basis(), actor, value)
		}
		for _, node := range holders {
			g.apply(node, t, o)
		}
	}
	g.apply("n1", t, o)
	return o.Basis().All()
}

// pass runs one pass, and returns the number of messages that it has sent.
func (g *gapTest) pass() int {
	g.t.Helper()
	g.calls = 0
	assert.OK(g.t, g.gapPass(func(work func()) { work() }))
	return g.calls
}

func (g *gapTest) expectVersions(t wire.Target, all, want causal.Dots) {
	g.t.Helper()
	reply, err := g.replicas["n1"].History(&wire.History{Target: t, Dots: all})
	if err != nil || !reply.Dots.Equal(want) {
		g.t.Fatalf("n1 has the versions %+v of %s, error %v; want %+v", []causal.Range(reply.Dots), t.Key, err, []causal.Range(want))
	}
}

func (g *gapTest) expectBacklog(gaps int, behind bool, waitsFor ...string) {
	g.t.Helper()
	got := g.HistoryBacklog()
	if got.Gaps != gaps || got.Behind != behind || !slices.Equal(got.WaitsFor, waitsFor) || (got.Closed == got.Opened) != (gaps == 0) {
		g.t.Fatalf("got %+v, want %d gaps, behind=%v, waiting for %v", got, gaps, behind, waitsFor)
	}
}

func TestGapsAreFilled(t *testing.T) {
	for _, tt := range []struct {
		name, keyspace    string
		times, valueBytes int
	}{
		{"ancestors", "notes", 50, 1},
		{"lww", "last", 50, 1},
		{"several replies for a key", "notes", 30, 200 << 10},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := newGapTest(t)
			written := map[string]causal.Dots{}
			for i := range 6 {
				key := fmt.Sprint("k", i)
				written[key] = g.missWrites(g.target(tt.keyspace, key), tt.times, tt.valueBytes, fmt.Sprint("n", 2+i%2))
			}
			g.expectBacklog(6, true)
			g.pass()
			g.expectBacklog(0, false)
			for key, all := range written {
				g.expectVersions(g.target(tt.keyspace, key), all, all)
			}
			if got, want := g.gapStats(), (GapStats{Filled: 6}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

// The history of old keys has left all logs. Finding that out must not cost a message for each key.
func TestGapsOfTrimmedKeysClose(t *testing.T) {
	const keys = 2000
	g := newGapTest(t)
	for i := range keys {
		g.missWrites(g.target("last", fmt.Sprint("k", i)), 2, 1)
	}
	g.expectBacklog(keys, true)
	if calls := g.pass(); calls > keys/40 {
		t.Errorf("sent %d messages for %d keys", calls, keys)
	}
	g.expectBacklog(0, false)
}

// BenchmarkGaps reports the time for each key of a new disk, on all three nodes together.
func BenchmarkGaps(b *testing.B) {
	for name, holders := range map[string][]string{"trimmed": nil, "logged": {"n2"}} {
		b.Run(name, func(b *testing.B) {
			g := newGapTest(b)
			for i := range b.N {
				g.missWrites(g.target("last", fmt.Sprint("k", i)), 3, 100, holders...)
			}
			b.ResetTimer()
			b.ReportMetric(float64(g.pass())/float64(b.N), "messages/op")
		})
	}
}

func TestGapWaitsForEveryMember(t *testing.T) {
	g := newGapTest(t)
	lone, shared := g.target("notes", "lone"), g.target("notes", "shared")
	all := g.missWrites(lone, 50, 1, "n3")
	g.missWrites(shared, 50, 1, "n2", "n3")

	g.down["n3"] = true
	g.pass()
	g.expectBacklog(1, false, "n3")
	g.now = g.now.Add(time.Hour)
	if calls := g.pass(); calls > 0 {
		t.Errorf("sent %d messages although nothing has changed", calls)
	}

	g.down["n3"], g.failing["n3"] = false, true
	g.pass()
	g.expectBacklog(1, false, "n3")
	g.failing["n3"] = false
	if calls := g.pass(); calls > 0 {
		t.Errorf("sent %d messages without a pause after the failure", calls)
	}
	g.now = g.now.Add(gapRetryInterval)
	g.pass()
	g.expectBacklog(0, false)
	g.expectVersions(lone, all, all)
}

func TestBriefGapsDoNotCount(t *testing.T) {
	g := newGapTest(t)
	g.pass()
	g.missWrites(g.target("last", "a"), 2, 1, "n2")
	g.expectBacklog(1, false)
	g.now = g.now.Add(briefGapAge)
	g.expectBacklog(1, true)

	// The last gaps of a refill count at once.
	g.refill.progress.Store(&refillProgress{Active: true})
	g.pass()
	g.missWrites(g.target("last", "b"), 2, 1, "n2")
	g.refill.progress.Store(&refillProgress{})
	g.expectBacklog(1, true)
}

func TestGapsOnAFullDisk(t *testing.T) {
	g := newGapTest(t)
	ancestors, lww := g.target("notes", "k"), g.target("last", "k")
	all := g.missWrites(ancestors, 50, 1, "n2")
	allLWW := g.missWrites(lww, 50, 1, "n2")

	g.noRoom = store.ErrStalled
	if err := g.gapPass(func(work func()) { work() }); !errors.Is(err, store.ErrStalled) {
		t.Fatalf("during a stall: got %v", err)
	}
	g.expectBacklog(2, true)

	g.noRoom = store.ErrDiskFull
	g.pass()
	if got, want := g.gapStats(), (GapStats{Pending: 1, Dropped: 2}); got != want { // the lost log is pending
		t.Errorf("got %+v, want %+v", got, want)
	}

	g.noRoom = nil
	g.pass()
	g.expectBacklog(0, false)
	g.expectVersions(ancestors, all, all)
	g.expectVersions(lww, allLWW, allLWW)
}

// One owner has missed the purge of a key under lww, and still has its values in the log.
func TestFillStopsAtPurge(t *testing.T) {
	g := newGapTest(t)
	target, actor := g.target("last", "k"), g.newActor()
	ks, _ := g.view.Keyspace("last")
	search := gapSearch{r: g.Repairer, tree: replica.Ref(g.view, target, "").Tree(), keyspace: ks}
	purging, stale := search.sources()[0], search.sources()[1]
	var o causal.Object
	for i := range 5 {
		o, _ = o.Put(o.Context, actor, causal.Value{Bytes: []byte("secret"), TimeMs: uint64(i + 1)})
		g.apply(stale, target, o)
	}
	o = o.Erase(10)
	g.apply(purging, target, o)
	o, _ = o.Put(o.Context, actor, causal.Value{Bytes: []byte("new"), TimeMs: 11})
	g.apply(purging, target, o)
	g.apply("n1", target, o)
	g.pass()
	g.expectBacklog(0, false)
	g.expectVersions(target, o.Basis().All(), causal.Dots{{Actor: actor, From: 5, To: 6}})
}
