package record

import (
	"testing"

	"dynamo/node/model/causal"
)

// The flags mark objects that keep ancestors, so that garbage collection can find them.
func TestFlagsOfObjectsWithAncestors(t *testing.T) {
	put := func(o causal.Object, by byte, s string) causal.Object {
		o, _ = o.PutWithHistory(o.Basis(), causal.Actor{Node: causal.NodeID{by}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte(s)})
		return o
	}
	first := put(causal.Object{}, 1, "a")
	second := put(first, 1, "b")
	both := second.Join(put(first, 2, "c"))
	for name, c := range map[string]struct {
		o    causal.Object
		want EntryFlags
	}{
		"a first write":              {first, EntryTraced},
		"a second one":               {second, EntryPast},
		"forgotten":                  {second.WithoutHistory(), 0},
		"siblings":                   {both, EntrySiblings},
		"siblings without ancestors": {both.WithoutHistory(), EntrySiblings},
	} {
		if got := FlagsOf(c.o); got != c.want {
			t.Errorf("%s: flags %b, want %b", name, got, c.want)
		}
	}
}
