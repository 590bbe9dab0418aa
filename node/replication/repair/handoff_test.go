package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// handoffTransport is a Transport that handles Apply messages with a callback.
type handoffTransport struct {
	mu          sync.Mutex
	got         map[string][]string
	inFlight    map[string]int
	maxInFlight map[string]int
	answer      func(ctx context.Context, node, key string) error
}

func (n *handoffTransport) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	key := string(m.(*wire.Apply).Key)
	n.mu.Lock()
	n.inFlight[node]++
	n.maxInFlight[node] = max(n.maxInFlight[node], n.inFlight[node])
	n.mu.Unlock()
	err := n.answer(ctx, node, key)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inFlight[node]--
	if err == nil {
		n.got[node] = append(n.got[node], key)
	}
	return &wire.Ack{}, err
}

func (n *handoffTransport) received(node string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.got[node])
}

// fakeMembers has the members a, b and c. Keyspace 1 is named k, and keyspace 2 was dropped.
type fakeMembers struct {
	Members
	down, removed map[string]bool
}

func (p *fakeMembers) Reachable(node string) bool                { return !p.down[node] }
func (p *fakeMembers) Placed(node string) bool                   { return !p.removed[node] }
func (p *fakeMembers) Primaries(string, uint64, []byte) []string { return []string{"a", "b", "c"} }
func (p *fakeMembers) KeyspaceName(id uint64) (string, bool)     { return "k", id == 1 }
func (p *fakeMembers) KeyspaceDropped(id uint64) bool            { return id == 2 }

type handoffTest struct {
	*handoffTransport
	store *store.Store
	o     Options
}

func newHandoffTest(t *testing.T, answer func(ctx context.Context, node, key string) error) *handoffTest {
	t.Helper()
	s, err := store.Open(store.Options{Dir: "/d", FS: vfs.NewMem(), Rand: testenv.Rand(), Now: time.Now})
	assert.OK(t, err)
	w := &handoffTest{handoffTransport: &handoffTransport{got: map[string][]string{}, inFlight: map[string]int{}, maxInFlight: map[string]int{}, answer: answer}, store: s}
	w.o = Options{
		Self: "self", Transport: w.handoffTransport, Hints: s, Flights: replica.NewInflightTracker(1), Now: time.Now, Age: s.Clock().Age, HintMaxAge: time.Hour,
		Members:      &fakeMembers{},
		Local:        func(context.Context, wire.Target, causal.Object) error { return nil },
		Throttle:     ThrottleOptions{Most: 1e9, Least: 1e9, Every: time.Second, Now: time.Now},
		HandoffEvery: 500 * time.Millisecond, CallTimeout: 2 * time.Second, QueueLength: 1, Logger: slog.New(slog.DiscardHandler),
	}
	return w
}

func (w *handoffTest) addHint(t *testing.T, node string, keyspace uint64, key, value string) {
	t.Helper()
	ref := store.Ref{Keyspace: keyspace, Key: []byte(key), HintFor: node}
	_, err := w.store.Update(context.Background(), ref, store.Sync, func(r store.Record) (store.Record, error) {
		r.Own = causal.Actor{Node: causal.NodeID{7}, Incarnation: 1, Seq: 1}
		r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Bytes: []byte(value)})
		return r, nil
	})
	assert.OK(t, err)
}

// run runs hinted handoff for d of virtual time.
func (w *handoffTest) run(d time.Duration) Stats {
	w.o.Gaps = noGaps{}
	r := newRepairer(w.o)
	r.jobs.Start("handoff", r.runHandoff)
	<-time.After(d)
	st := r.Stats()
	r.Close()
	return st
}

func (w *handoffTest) end(t *testing.T) {
	t.Helper()
	if err := w.store.Close(); err != nil {
		t.Error(err)
	}
}

func TestHandoffOrderAndWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHandoffTest(t, func(context.Context, string, string) error { <-time.After(time.Millisecond); return nil })
		defer w.end(t)
		for i := range 600 {
			w.addHint(t, "a", 1, fmt.Sprintf("%03d", 999-i), "v")
		}
		w.run(10 * time.Second)
		got := w.received("a")
		for i, key := range got {
			var n int
			if _, err := fmt.Sscan("1"+key, &n); err != nil {
				t.Fatal(err)
			}
			if at := 1999 - n; at-i > maxWindow || i-at > maxWindow {
				t.Fatalf("hint %d was delivered at position %d", at, i)
			}
		}
		if len(got) != 600 || w.maxInFlight["a"] != maxWindow || len(w.store.HintStats()) != 0 {
			t.Fatalf("%d delivered, %d at once, left %v", len(got), w.maxInFlight["a"], w.store.HintStats())
		}
	})
}

func TestUnresponsivePrimaryDoesNotBlockHandoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHandoffTest(t, func(ctx context.Context, node, _ string) error {
			if node == "a" {
				<-ctx.Done()
				return ctx.Err()
			}
			return nil
		})
		defer w.end(t)
		for i := range 50 {
			w.addHint(t, "a", 1, fmt.Sprint(i), "v")
			w.addHint(t, "b", 1, fmt.Sprint(i), "v")
		}
		w.run(time.Second)
		if len(w.received("b")) != 50 || w.store.HintStats()["a"].Count != 50 || w.maxInFlight["a"] != 1 {
			t.Fatalf("b got %d, left %v, %d concurrent calls to the unresponsive node", len(w.received("b")), w.store.HintStats(), w.maxInFlight["a"])
		}
	})
}

func TestHandoffRetriesOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusals := 10
		var mu sync.Mutex
		w := newHandoffTest(t, func(context.Context, string, string) error {
			mu.Lock()
			defer mu.Unlock()
			if refusals > 0 {
				refusals--
				return &problem.Error{Code: problem.Overloaded, Retryable: true}
			}
			return nil
		})
		defer w.end(t)
		for i := range 20 {
			w.addHint(t, "a", 1, fmt.Sprint(i), "v")
		}
		w.run(20 * time.Second)
		if len(w.received("a")) != 20 || len(w.store.HintStats()) != 0 {
			t.Fatalf("got %v, left %v", w.received("a"), w.store.HintStats())
		}
	})
}

func TestHintUpdatedDuringDeliveryIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *handoffTest
		var once sync.Once
		w = newHandoffTest(t, func(context.Context, string, string) error {
			once.Do(func() { w.addHint(t, "a", 1, "k", "later") })
			return nil
		})
		defer w.end(t)
		w.addHint(t, "a", 1, "k", "v")
		w.run(5 * time.Second)
		if len(w.received("a")) != 2 || len(w.store.HintStats()) != 0 {
			t.Fatalf("sent %d times, left %v", len(w.received("a")), w.store.HintStats())
		}
	})
}

func TestExpiredAndRedirectedHints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHandoffTest(t, func(_ context.Context, node, _ string) error { return nil })
		defer w.end(t)
		down := map[string]bool{"a": true, "b": true, "c": true}
		w.o.Members = &fakeMembers{down: down, removed: map[string]bool{"gone": true}}
		w.addHint(t, "a", 1, "old", "v")
		w.addHint(t, "b", 2, "dropped", "v")
		w.o.HintMaxAge = time.Minute
		w.run(2 * time.Minute)
		if w.store.HintStats()["a"].Count != 1 {
			t.Fatal("an expired hint was dropped although no other node has its data")
		}
		w.addHint(t, "a", 1, "young", "v")
		w.addHint(t, "gone", 1, "moved", "v")
		down["b"], down["c"] = false, false
		w.run(20 * time.Second)
		if got := w.received("b"); !slices.Contains(got, "old") || slices.Contains(got, "young") {
			t.Errorf("b got %v", got)
		}
		left := w.store.HintStats()
		if left["a"].Count != 1 || left["b"].Count != 0 || left["gone"].Count != 1 {
			t.Errorf("left %v", left)
		}
		down["a"] = false
		w.run(20 * time.Second)
		if left := w.store.HintStats(); len(left) != 0 {
			t.Errorf("left %v", left)
		}
	})
}
