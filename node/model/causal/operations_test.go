package causal

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func drawOperationKey(t *rapid.T) OperationKey {
	return OperationKey{rapid.Uint64Range(0, 3).Draw(t, "client"), rapid.Uint64Range(0, 15).Draw(t, "number")}
}

func TestOperationsAgainstAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sides [2]Operations
		want := make(map[OperationKey]bool)
		for range rapid.IntRange(1, 60).Draw(t, "operations") {
			i, k := rapid.IntRange(0, 1).Draw(t, "side"), drawOperationKey(t)
			sides[i], want[k] = sides[i].With(k, 1).trimmed(), true
		}
		ops := sides[0].union(sides[1])
		if !reflect.DeepEqual(ops, sides[1].union(sides[0])) {
			t.Fatal("union is not commutative")
		}
		for i := range uint64(5 * 17) {
			k := OperationKey{i / 17, i % 17}
			if applied, forgotten := ops.Lookup(k); applied != want[k] || forgotten {
				t.Fatalf("Lookup(%v) = %t, %t in %v", k, applied, forgotten, ops)
			}
		}
	})
}

func TestOperationsForgetTheLowestNumbers(t *testing.T) {
	var ops Operations
	for n := range uint64(MaxNumberRuns + 3) {
		ops = ops.With(OperationKey{1, 2 * n}, 1).trimmed()
	}
	for n := range uint64(2 * (MaxNumberRuns + 3)) {
		if applied, forgotten := ops.Lookup(OperationKey{1, n}); forgotten != (n <= 4) || applied != (n > 4 && n%2 == 0) {
			t.Errorf("Lookup(%d) = %t, %t", n, applied, forgotten)
		}
	}
}

func TestOperationsForgetTheLeastRecentClient(t *testing.T) {
	var ops Operations
	for client := range uint64(MaxClients + 1) {
		nowMs := 1000 - client // the clock runs backwards
		ops = ops.With(OperationKey{Client: client}, nowMs).With(OperationKey{Number: client}, nowMs).trimmed()
	}
	for client := range uint64(MaxClients + 1) {
		if applied, _ := ops.Lookup(OperationKey{Client: client}); applied != (client != 1) {
			t.Errorf("client %d: applied = %t", client, applied)
		}
	}
}

func TestParseOperationKey(t *testing.T) {
	if a, b := ParseOperationKey("a/b/1"), ParseOperationKey("a/b/20"); a.Client != b.Client || a.Number != 1 || b.Number != 20 {
		t.Errorf("parsed %v and %v", a, b)
	}
	ids := make(map[WriteID]string)
	for _, s := range []string{"a", "A", "a/", "a/0", "a/1", "a/+1", "a/-1", "/1", "1", "a/4611686018427387903", "a/4611686018427387904"} {
		k := ParseOperationKey(s)
		if other, ok := ids[k.WriteID()]; ok || k.Number > maxCounter {
			t.Errorf("%q is %v: out of range, or the same as %q", s, k, other)
		}
		ids[k.WriteID()] = s
	}
}

func TestPaddedOperationKeys(t *testing.T) {
	seen := map[OperationKey]string{}
	for _, s := range []string{"inv/7", "inv/07", "inv/007", "inv/0", "inv/00", "inv/70", "inv/", "inv", "007", "inv/x0", "inv/4611686018427387903", "inv/04611686018427387903"} {
		k := ParsePaddedOperationKey(s)
		if other, ok := seen[k]; ok {
			t.Errorf("%s equals %s", s, other)
		}
		seen[k] = s
		if !strings.Contains(s, "/0") && k != ParseOperationKey(s) {
			t.Errorf("%s is not parsed as in release 0.3", s)
		}
	}
	if a, b := ParsePaddedOperationKey("inv/007"), ParsePaddedOperationKey("inv/008"); a.Client != ParseOperationKey("inv/7").Client || a.Number+1 != b.Number {
		t.Errorf("%v and %v are not consecutive numbers of one client", a, b)
	}
}

func TestOwnTTLNeedsFormat4(t *testing.T) {
	o, _ := Object{}.Put(nil, Actor{Node: NodeID{1}, Incarnation: 1, Seq: 1}, Value{ExpiresMs: 5, OwnTTL: true})
	for _, o := range []Object{o, o.Expire(5)} {
		got, err := DecodeObject(AppendObject(nil, o))
		if err != nil || got.Format() != objectV4 || !got.Versions[0].OwnTTL {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}

func TestWouldRecord(t *testing.T) {
	apply := func(o Object, k OperationKey, seen Dots) Object {
		batch := Batch{Drafts: []Draft{{Value: Value{Bytes: []byte("v")}, Seen: seen}}, Operations: o.Operations().With(k, 0)}
		o, _ = o.PutBatch(batch, writer(1))
		return o
	}
	after := func(count uint64, key func(n uint64) OperationKey) (o Object) {
		for n := range count {
			o = apply(o, key(n), o.Basis().All())
		}
		return o
	}
	ofClients := func(n uint64) OperationKey { return OperationKey{Client: n + 2} }
	withGaps := func(n uint64) OperationKey { return OperationKey{Client: 1, Number: 2 * n} }
	few := after(3, ofClients)
	for name, c := range map[string]struct {
		object Object
		want   bool
	}{
		"few clients":        {few, true},
		"most clients":       {after(MaxClients-1, ofClients), true},
		"too many clients":   {after(MaxClients+1, ofClients), false},
		"most numbers":       {after(MaxNumberRuns, withGaps), true},
		"too many numbers":   {after(MaxNumberRuns+2, withGaps), false},
		"no value":           {Object{}, false},
		"siblings":           {apply(few, ofClients(9), nil), false},
		"without operations": {few.WithoutHistory(), false},
	} {
		if got := c.object.WouldRecord(OperationKey{Client: 1, Number: 1}); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
