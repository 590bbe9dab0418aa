package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// fakeGarbage is one tree of old tombstones, and members that answer settle rounds in 100 ms.
type fakeGarbage struct {
	*fakeDisk // nil: only Entries and TreeRoot are called
	Copies
	Members
	id     store.TreeID
	object []byte
	keys   []string
	// The members disagree about keys below stuck.
	stuck string
	// changed is the time of the deletes, and scans counts the calls of Entries.
	changed time.Time
	scans   int
	// membersDown makes the other members unreachable.
	membersDown bool

	mu     sync.Mutex
	reaped map[string]bool
	// barriers is the number of barrier messages that still succeed.
	barriers int
}

func (g *fakeGarbage) Reachable(string) bool { return !g.membersDown }

func (g *fakeGarbage) TreeRoot(id store.TreeID) (merkle.Digest, bool) {
	if id != g.id {
		return merkle.Digest{}, true
	}
	return merkle.Digest{Count: uint64(len(g.keys) - len(g.reaped))}, true
}

func (g *fakeGarbage) Entries(id store.TreeID, _, _ merkle.Position, after []byte, fn func(store.Entry) bool) error {
	if id != g.id {
		return nil
	}
	g.scans++
	hash := causal.HashOf(g.object)
	from, _ := slices.BinarySearch(g.keys, string(after)+"\x00")
	for _, key := range g.keys[from:] {
		if !g.reaped[key] && !fn(store.Entry{Key: []byte(key), Hash: hash, Changed: g.changed, Flags: store.EntryDeleted}) {
			break
		}
	}
	return nil
}

func (g *fakeGarbage) Objects(*wire.ObjectsGet) (*wire.ObjectsReply, error) {
	return &wire.ObjectsReply{Entries: []wire.ListEntry{{Object: g.object}}}, nil
}

func (g *fakeGarbage) Call(_ context.Context, _ string, m wire.Message) (wire.Message, error) {
	time.Sleep(100 * time.Millisecond)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch m := m.(type) {
	case *wire.SettleBarrier:
		g.barriers--
		if g.barriers < 0 {
			return nil, errors.New("member is down")
		}
		return &wire.SettleBarrierReply{}, nil
	case *wire.SettleCheck:
		copies, hash := make([]wire.SettleCopy, len(m.Keys)), causal.HashOf(g.object)
		for i, key := range m.Keys {
			if string(key) >= g.stuck {
				copies[i] = wire.SettleCopy{Hash: hash, QuietMs: 1e9}
			}
		}
		return &wire.SettleCheckReply{Copies: copies}, nil
	case *wire.SettleApply:
		for _, item := range m.Items {
			g.reaped[string(item.Key)] = true
		}
		return &wire.SettleApplyReply{Done: uint64(len(m.Items))}, nil
	}
	return &wire.SettleFenceReply{}, nil
}

// throttledKeys is the number of keys a second that the throttle of newCollector allows.
const throttledKeys = 256

// newCollectingRepairer returns a Repairer with a pass interval of 10 s.
func newCollectingRepairer(t *testing.T, keys, stuck int) (*Repairer, *fakeGarbage) {
	v := view(t)
	ks, _ := v.Keyspace("notes")
	o, _ := causal.Object{}.Put(nil, causal.Actor{Incarnation: 1, Seq: 1}, causal.Value{Deleted: true})
	g := &fakeGarbage{
		id: store.TreeID{Keyspace: ks.ID()}, object: causal.AppendObject(nil, o), stuck: fmt.Sprintf("%06d", stuck),
		reaped: map[string]bool{}, barriers: 1000,
	}
	for i := range keys {
		g.keys = append(g.keys, fmt.Sprintf("%06d", i))
	}
	r := newRepairer(Options{
		Self: v.Ring.PreferenceList(0)[0], Transport: g, Members: g, Trees: g, Copies: g, View: func() *cluster.View { return v },
		SettleAfter: 100 * time.Second, Gaps: noGaps{}, Now: time.Now, Age: time.Since, Logger: slog.New(slog.DiscardHandler),
		Throttle: ThrottleOptions{Most: throttledKeys * objectCost, Least: throttledKeys * objectCost, Every: time.Second, Now: time.Now},
	})
	t.Cleanup(r.Close)
	return r, g
}

func TestPassPacing(t *testing.T) {
	for _, tt := range []struct {
		name             string
		keys, stuck      int
		minTime, maxTime time.Duration
	}{
		{"small backlog is throttled", 8 * throttledKeys, 0, 8 * time.Second, 11 * time.Second},
		{"large backlog outruns the throttle", 400 * throttledKeys, 0, 10 * time.Second, 30 * time.Second},
		{"stuck keys stay throttled", 41 * throttledKeys, 40 * throttledKeys, 40 * time.Second, 45 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, g := newCollectingRepairer(t, tt.keys, tt.stuck)
				began := time.Now()
				r.collector.collect(cursor{})
				if took := time.Since(began); took < tt.minTime || took > tt.maxTime {
					t.Errorf("the pass took %v, want %v to %v", took, tt.minTime, tt.maxTime)
				}
				if got := r.collector.stats.get().Backlog; len(g.reaped) != tt.keys-tt.stuck || got != (Backlog{Tombstones: tt.stuck}) {
					t.Errorf("collected %d of %d keys, backlog %+v; want %d left", len(g.reaped), tt.keys, got, tt.stuck)
				}
			})
		})
	}
}

func TestInterruptedPassResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, g := newCollectingRepairer(t, roundKeys+10, roundKeys)
		var at cursor
		for i, step := range []struct{ rounds, backlog int }{{0, roundKeys + 10}, {1, roundKeys + 10}, {1, roundKeys}} {
			g.barriers = step.rounds * len(r.opts.View().Members)
			at = r.collector.collect(at)
			if got := r.collector.stats.get().Backlog.Tombstones; got != step.backlog {
				t.Errorf("attempt %d: backlog %d, want %d", i, got, step.backlog)
			}
		}
	})
}

func TestUnchangedTreeIsScannedWhenItsGarbageIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, g := newCollectingRepairer(t, 10, 0)
		g.changed = time.Now()
		runPasses := func(n int) {
			for range n {
				time.Sleep(11 * time.Second)
				r.collector.collect(cursor{})
			}
		}
		runPasses(4)
		g.keys = g.keys[1:]
		runPasses(5)
		if g.scans != 2 || len(g.reaped) > 0 {
			t.Errorf("before settle_after: got %d scans and %d collected keys, want one scan for each state of the tree", g.scans, len(g.reaped))
		}
		runPasses(1)
		if len(g.reaped) != len(g.keys) {
			t.Errorf("after settle_after: collected %d of %d keys", len(g.reaped), len(g.keys))
		}
	})
}

func TestDueGarbageIsCountedOnceWhileAMemberIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, g := newCollectingRepairer(t, 10, 0)
		g.changed = time.Now().Add(-time.Hour)
		g.membersDown = true
		var at cursor
		for wantScans := 1; wantScans <= 2; wantScans++ {
			g.keys = g.keys[1:]
			for range 20 {
				time.Sleep(11 * time.Second)
				at = r.collector.collect(at)
			}
			if backlog := r.collector.stats.get().Backlog.Tombstones; g.scans != wantScans || backlog != len(g.keys) {
				t.Errorf("got %d scans and a backlog of %d, want %d and %d", g.scans, backlog, wantScans, len(g.keys))
			}
		}
		g.membersDown = false
		r.collector.collect(at)
		if len(g.reaped) != len(g.keys) {
			t.Errorf("the first pass with all members collected %d of %d keys", len(g.reaped), len(g.keys))
		}
	})
}
