package causal

import (
	"testing"
	"time"
)

// This test shows why an actor must have the same counter both times that it is found spent. The
// model hits this case in about one of 50,000 schedules.
func TestPruneActorWithLateWrite(t *testing.T) {
	lost, own := Actor{NodeID{1}, 1, 1}, Actor{NodeID{2}, 1, 1}
	text := func(s string) Value { return Value{Bytes: []byte(s)} }
	first, _ := Object{}.Put(nil, lost, text("1"))
	late, _ := first.Put(nil, lost, text("2")) // in flight while the actor's disk is rolled back to first
	all, _ := first.Put(first.Context, own, text("3"))
	// All primaries are equal, and lost has no live version. The late write then reaches one of
	// them, which forwards it and overwrites it before anti-entropy runs.
	arrived := all.Join(late)
	all, _ = arrived.Put(arrived.Context, own, text("4"))
	if o := all.Join(arrived); len(o.Versions) != 1 || string(o.Versions[0].Bytes) != "4" {
		t.Errorf("without pruning: got %+v, want only the value 4", o)
	}
	if o := all.Prune([]Actor{own}).Join(arrived); len(o.Versions) != 2 {
		t.Errorf("after pruning: got %+v, want the late write resurrected", o)
	}
}

// For a key with a thousand actors, the token is short, covers the returned versions and keeps the
// newest actors of each disk.
func TestTokenWithManyIncarnations(t *testing.T) {
	var o Object
	old := Actor{NodeID{3}, 1, 1}
	o, _ = o.Put(nil, old, Value{Bytes: []byte("a sibling from the first incarnation of the third disk")})
	for incarnation := range uint32(1000) {
		own := Actor{NodeID{byte(1 + incarnation%3)}, 2 + incarnation/3, 7}
		o, _ = o.Put(without(o.Context, old), own, Value{Bytes: []byte("v")})
	}
	if len(o.Context) != 1001 || len(o.Versions) != 2 {
		t.Fatalf("%d actors, %d versions; want 1001, 2", len(o.Context), len(o.Versions))
	}
	const limit = 3000
	b := Basis{Context: o.Context}.Within(limit, o.Live())
	if n := len(AppendContext(nil, b.Context)); n > limit+2 || n < limit-100 {
		t.Errorf("%d bytes of context", n)
	}
	if !b.Covers(o) || !o.Context.Covers(b.Context) {
		t.Errorf("%+v must cover the returned versions and claim no more than the context", b)
	}
	newest := map[NodeID]uint32{}
	for _, s := range o.Context {
		newest[s.Actor.Node] = max(newest[s.Actor.Node], s.Actor.Incarnation)
	}
	for node, incarnation := range newest {
		if b.Context.Counter(Actor{node, incarnation, 7}) == 0 {
			t.Errorf("the latest incarnation of %v is missing", node)
		}
	}
	k := NewTokenKey("c", "")
	token := k.Seal("ks", []byte("k"), b, time.UnixMilli(1))
	if _, err := k.Open(token, "ks", []byte("k"), time.UnixMilli(1), time.Hour); err != nil || len(token) > 4100 {
		t.Errorf("%d bytes: %v", len(token), err)
	}
	if same := (Basis{Context: o.Context[:9]}).Within(limit, nil); len(same.Context) != 9 {
		t.Errorf("a short context was cut to %d, want 9", len(same.Context))
	}
}

func without(c Context, a Actor) (out Context) {
	for _, s := range c {
		if s.Actor != a {
			out = append(out, s)
		}
	}
	return out
}
