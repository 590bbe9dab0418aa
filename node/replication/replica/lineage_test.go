package replica

import (
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// TestLineage writes over one version on both sides of a partition, joins them, and adds a blind write.
func TestLineage(t *testing.T) {
	f := newFixture(t)
	write := func(seen causal.Basis, v string) Written {
		t.Helper()
		w, err := f.put(t, "notes", siblings(), seen, v)
		assert.OK(t, err)
		return w
	}
	first := write(causal.Basis{}, "1")
	write(first.Seen, "2")
	other, _ := first.Object.Put(first.Object.Context, causal.Actor{Seq: 1}, causal.Value{Bytes: []byte("3")})
	assert.OK(t, f.Apply(t.Context(), f.target("notes", "k"), other, "", store.Sync))
	write(causal.Basis{}, "4")
	root := FormatDots(first.Object.Live())
	got := map[string][]string{}
	o, err := f.Read(f.target("notes", "k"), false)
	if err != nil || len(o.Versions) != 3 {
		t.Fatalf("unexpected result: %+v, %v", o, err)
	}
	for _, v := range o.Versions {
		dot, _ := v.Label.Min()
		past, known := f.lineage.get(dot)
		if !known {
			t.Errorf("the lineage of %s is unknown", v.Bytes)
		}
		got[string(v.Bytes)] = FormatDots(past)
	}
	if !slices.Equal(got["2"], root) || !slices.Equal(got["3"], root) || len(got["4"]) > 0 {
		t.Errorf("%v, want %v for 2 and 3, and nothing for 4", got, root)
	}
	m, err := f.servePasts(&wire.Pasts{Target: f.target("notes", "k")})
	if err != nil || len(m.(*wire.PastsReply).Report) < 30 {
		t.Errorf("unexpected result: %s, %v", m, err)
	}
}

func TestLineageCacheEvictsOldest(t *testing.T) {
	var p lineageCache
	dot := func(n int) causal.Dot { return causal.Dot{Actor: causal.Actor{Seq: 1}, Counter: uint64(n)} }
	for n := 1; n <= 2*lineageCacheSize+10; n++ {
		p.add(dot(n), causal.DotsOf(dot(n+1)))
		p.add(dot(n), causal.DotsOf(dot(n+2)))
	}
	if len(p.mu.replaced) != lineageCacheSize || len(p.mu.order) != lineageCacheSize {
		t.Errorf("got %d map entries and %d ordered keys, want lineageCacheSize", len(p.mu.replaced), len(p.mu.order))
	}
	for n, want := range map[int]bool{lineageCacheSize + 10: false, lineageCacheSize + 11: true, 2*lineageCacheSize + 10: true} {
		if past, known := p.get(dot(n)); known != want || (known && !past.Contains(dot(n+2))) {
			t.Errorf("sibling %d: %v, %v", n, past, known)
		}
	}
}

func TestLineageCacheLimitsBytes(t *testing.T) {
	const fitting, added = 10, 25
	long := make(causal.Dots, maxPastRanges)
	p := lineageCache{maxBytes: fitting * lineageBytes(long)}
	for n := range uint64(added) {
		p.add(causal.Dot{Counter: n}, nil)
		p.add(causal.Dot{Counter: n}, long)
	}
	for n := range uint64(added) {
		if _, known := p.get(causal.Dot{Counter: n}); known != (n >= added-fitting) {
			t.Errorf("sibling %d is cached: %v", n, known)
		}
	}
}

func TestCollapsedVersionHasNoLineage(t *testing.T) {
	var p lineageCache
	one, d := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, causal.Value{})
	two, _ := one.Put(nil, causal.Actor{Seq: 2}, causal.Value{})
	collapsed, err := two.Collapse(causal.Value{}, causal.Provenance{Epoch: 1})
	assert.OK(t, err)
	for _, o := range []causal.Object{{}, two, collapsed} {
		p.addObject(o)
	}
	if past, known := p.get(d); known {
		t.Errorf("got lineage %v, want none", past)
	}
	p.addObject(one)
	if len(p.mu.replaced) != 1 {
		t.Errorf("got %v, want one entry", p.mu.replaced)
	}
}
