package invariants

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store"
)

const (
	settleAfter = 18 * time.Second
	siblings    = 24
)

// fixture is a Watcher with a manual clock and no cluster.
type fixture struct {
	*Watcher
	now        time.Duration
	violations strings.Builder
	// copies holds each node's replica of key.
	copies map[string]*replicaState
	key    keyID
}

func newFixture(lww bool) *fixture {
	b := &fixture{copies: map[string]*replicaState{}, key: keyID{cluster.KeyspaceID("ks", 1), "k"}}
	b.Watcher = New(Options{
		Since: func() time.Duration { return b.now }, Most: 3, Siblings: siblings, SettleAfter: settleAfter, Keyspaces: []Keyspace{{Name: "ks", LWW: lww}},
		Violation: func(promise, _, format string, args ...any) {
			b.violations.WriteString(promise + ": " + fmt.Sprintf(format, args...) + "\n")
		},
	})
	return b
}

// sees advances the clock by a second and shows the watcher a node's replica.
func (b *fixture) sees(node string, o causal.Object) {
	lastScan := b.now
	b.now += time.Second
	h := b.copies[node]
	if h == nil {
		h = &replicaState{gone: true}
		b.copies[node] = h
	}
	b.checkReplica(node, b.key, h, record.Record{Object: o}, lastScan)
}

// collect simulates the garbage collection of a node's replica.
func (b *fixture) collect(node string) {
	h := b.copies[node]
	h.gone, h.object, h.changed = true, causal.Object{}, b.now
}

func actor(n byte) causal.Actor {
	return causal.Actor{Node: causal.NodeID{n}, Incarnation: 1, Seq: uint64(n)}
}

func value(s string) causal.Value { return causal.Value{Bytes: []byte(s)} }

// A node that regains ownership may keep deleting replicas until the partitions have moved.
func TestMayHaveReleased(t *testing.T) {
	type look struct{ misplaced, moving, released bool }
	for name, looks := range map[string][]look{
		"an owner":                          {{false, false, false}, {false, true, false}, {false, false, false}},
		"an owner again":                    {{true, false, true}, {false, false, true}, {false, false, false}},
		"an owner again as partitions move": {{true, false, true}, {false, true, true}, {false, true, true}, {false, false, true}, {false, false, false}},
	} {
		n := nodeState{misplaced: map[store.TreeID]bool{}}
		for i, l := range looks {
			if got := n.mayHaveReleased(store.TreeID{}, l.misplaced, func() bool { return l.moving }); got != l.released {
				t.Errorf("%s, scan %d: mayHaveReleased = %v, want %v", name, i, got, l.released)
			}
		}
	}
}

// A collapsed version is mixed once one of its two inputs is superseded.
func TestMixed(t *testing.T) {
	a1, _ := causal.Object{}.Put(nil, actor(1), value("a1"))
	two, _ := a1.Put(nil, actor(2), value("b1"))
	collapsed, err := two.Collapse(value("a1 b1"), causal.Provenance{Epoch: 1})
	assert.OK(t, err)
	b := newFixture(false)
	b.sees("n1", collapsed)
	if b.PartlySuperseded("ks", "k") {
		t.Error("mixed, though nothing was replaced")
	}
	part, _ := collapsed.Put(a1.Context, actor(3), value("a2"))
	b.sees("n1", part)
	if !b.PartlySuperseded("ks", "k") || b.PartlySuperseded("ks", "other") || b.violations.Len() > 0 {
		t.Errorf("not mixed: %+v %s", part, b.violations.String())
	}
}

// A value may expire early only by as much as the majority of the clocks is wrong.
func TestEarlyExpiry(t *testing.T) {
	now := time.Unix(1000, 0)
	var marker causal.Version
	marker.Expired = true
	marker.ExpiresMs = uint64(now.Add(time.Hour).UnixMilli())
	for skew, wantViolation := range map[time.Duration]bool{0: true, 30 * time.Minute: true, time.Hour: false} {
		b := newFixture(false)
		b.opts.Now = func() time.Time { return now }
		b.opts.MajoritySkew = skew
		b.checkVersion("n1", b.key, marker)
		if got := b.violations.Len() > 0; got != wantViolation {
			t.Errorf("with a skew of %v: violation = %v, want %v", skew, got, wantViolation)
		}
	}
}

// The watcher reports each kind of violation and accepts correct histories.
func TestViolations(t *testing.T) {
	a1, _ := causal.Object{}.Put(nil, actor(1), value("a1"))
	other, _ := causal.Object{}.Put(nil, actor(1), value("other"))
	b1, _ := a1.Put(a1.Context, actor(2), value("b1")) // supersedes a1
	both := causal.Object{Context: b1.Context, Versions: append(append([]causal.Version{}, a1.Versions...), b1.Versions...)}
	gone, _ := a1.Put(a1.Context, actor(2), causal.Value{Deleted: true})
	many := causal.Object{}
	for i := range 3*siblings + 1 {
		many, _ = many.Put(nil, actor(3), value(fmt.Sprint(i)))
	}
	crowd := causal.Object{}
	for i := range 10 {
		crowd, _ = crowd.Put(crowd.Context, actor(byte(10+i)), value(fmt.Sprint(i)))
	}
	two, _ := a1.Put(nil, actor(1), value("a2"))
	collapsed, err1 := two.Collapse(value("x"), causal.Provenance{Epoch: 1})
	differently, err2 := two.Collapse(value("y"), causal.Provenance{Epoch: 1})
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	expiring := causal.Value{Bytes: []byte("c1"), ExpiresMs: math.MaxInt64}
	besideDelete, _ := gone.Put(nil, actor(3), expiring)
	collapsedDelete, err := besideDelete.Collapse(expiring, causal.Provenance{Epoch: 1})
	assert.OK(t, err)
	shrunk := causal.Object{Context: b1.Context[1:], Versions: b1.Versions}
	withSiblings := func(f func(*fixture)) func() *fixture {
		return func() *fixture {
			b := newFixture(false)
			f(b)
			return b
		}
	}
	for name, c := range map[string]struct {
		play func() *fixture
		want string
	}{
		"a value, superseded everywhere": {withSiblings(func(b *fixture) { b.sees("n1", a1); b.sees("n2", a1); b.sees("n2", b1); b.sees("n1", b1) }), ""},
		"siblings":                       {withSiblings(func(b *fixture) { b.sees("n1", a1); b.sees("n1", two); b.sees("n2", two) }), ""},
		"a delete, forgotten, a new value": {withSiblings(func(b *fixture) {
			b.sees("n1", gone)
			b.now += settleAfter
			b.collect("n1")
			fresh, _ := causal.Object{}.Put(nil, actor(4), value("new"))
			b.sees("n1", fresh)
		}), ""},
		"a context that is pruned after a while": {withSiblings(func(b *fixture) {
			b.sees("n1", b1)
			b.now += settleAfter
			b.sees("n1", shrunk)
		}), ""},
		"a delete that a collapse gives a deadline": {withSiblings(func(b *fixture) {
			b.sees("n1", besideDelete)
			b.sees("n1", collapsedDelete)
			b.sees("n2", besideDelete)
		}), ""},
		"a dot for two values":    {withSiblings(func(b *fixture) { b.sees("n1", a1); b.sees("n2", other) }), "a dot stands for one value"},
		"a dot for two keys":      {withSiblings(func(b *fixture) { b.sees("n1", a1); b.key.key = "l"; b.sees("n2", a1) }), "a dot stands for one value"},
		"a value that comes back": {withSiblings(func(b *fixture) { b.sees("n1", a1); b.sees("n1", b1); b.sees("n1", both) }), "do not reappear"},
		"a value that comes back after all was forgotten": {withSiblings(func(b *fixture) {
			b.sees("n1", a1)
			b.sees("n1", gone)
			b.now += settleAfter
			b.collect("n1")
			b.sees("n1", a1)
		}), "do not reappear"},
		"one context, two states":         {withSiblings(func(b *fixture) { b.sees("n1", b1); b.sees("n2", both) }), "equal contexts have equal versions"},
		"a context pruned too early":      {withSiblings(func(b *fixture) { b.sees("n1", b1); b.sees("n1", shrunk) }), "contexts do not lose dots"},
		"a context that goes back":        {withSiblings(func(b *fixture) { b.sees("n1", two); b.sees("n1", a1) }), "contexts do not lose dots"},
		"siblings without bound":          {withSiblings(func(b *fixture) { b.sees("n1", many) }), "siblings are bounded"},
		"a context without bound":         {withSiblings(func(b *fixture) { b.sees("n1", crowd) }), "contexts are bounded"},
		"one label collapsed in two ways": {withSiblings(func(b *fixture) { b.sees("n1", collapsed); b.sees("n2", differently) }), "equal labels stand for equal bytes"},
		"the last write of two": {func() *fixture {
			b := newFixture(true)
			b.sees("n1", two)
			b.sees("n2", two.Last())
			return b
		}, ""},
	} {
		if got := c.play().violations.String(); (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}

// A key can be collected and written again between two scans. Only then may its tombstone return.
func TestTombstoneReturnsBesideNewValue(t *testing.T) {
	gone, _ := causal.Object{}.Put(nil, actor(1), causal.Value{Deleted: true})
	fresh, _ := causal.Object{}.Put(nil, actor(2), value("new"))
	successor, _ := gone.Put(gone.Context, actor(2), value("new"))
	for _, c := range []struct {
		next      causal.Object
		mayReturn bool
	}{{fresh, true}, {successor, false}} {
		b := newFixture(false)
		b.sees("n1", gone)
		b.now += settleAfter
		b.sees("n1", c.next)
		b.sees("n1", causal.Object{Context: gone.Context.Join(fresh.Context), Versions: append(gone.Versions[:1:1], c.next.Versions...)})
		if got := b.violations.String(); strings.Contains(got, "do not reappear") == c.mayReturn {
			t.Errorf("mayReturn=%t: found %q", c.mayReturn, got)
		}
	}
}
