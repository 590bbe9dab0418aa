package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/ring"
)

// resized returns the keyspace "notes" with N = n and majority quorums.
func resized(n int) Keyspace {
	k := keyspace("notes")
	k.N, k.R, k.W = n, n/2+1, n/2+1
	return k
}

// Both values of N are active, each with its own R and W, until the old one is retired.
func TestResize(t *testing.T) {
	s := openIsolated(t, clusterFile(5), &disk{})
	if _, err := s.PutKeyspace(t.Context(), resized(1)); err != nil {
		t.Fatal(err)
	}
	before := s.View()
	v, err := s.ResizeKeyspace(t.Context(), resized(3))
	assert.OK(t, err)
	k, _ := v.Keyspace("notes")
	if k.N != 3 || k.W != 2 || !k.Resizing() || !v.Moving() || v.Rings() == before.Rings() {
		t.Fatalf("%+v, moving %t, rings %q", k, v.Moving(), v.Rings())
	}
	for p := range ring.Partition(v.Ring.Q()) {
		list := v.Ring.PreferenceList(p)
		sets := v.Quorums(p, k)
		if len(sets) != 2 || len(sets[0].Owners) != 1 || sets[0].Owners[0] != list[0] || sets[0].Copies != (Copies{1, 1, 1}) ||
			len(sets[1].Owners) != 3 || sets[1].Copies != (Copies{3, 2, 2}) || !slices.Equal(v.Owners(p, k), list[:3]) {
			t.Fatalf("partition %d: owners %v, quorums of %v", p, v.Owners(p, k), sets)
		}
		if other, _ := v.Keyspace(config.DefaultKeyspace); v.Quorums(p, other) != nil || len(v.Owners(p, other)) != 3 {
			t.Fatalf("the resize affected another keyspace")
		}
	}
	k.R, k.W = 1, 3
	if v, err = s.PutKeyspace(t.Context(), k); err != nil || v.Quorums(0, v.present[1])[1].Copies != (Copies{3, 1, 3}) {
		t.Fatalf("changing R and W during a resize: %v, %v", v.present, err)
	}
	changing := v.Rings()
	if err := s.Retire(t.Context(), before.Rings()); err != nil || !s.View().Moving() {
		t.Fatalf("Retire with outdated rings: %v", err)
	}
	assert.OK(t, s.Retire(t.Context(), changing))
	v = s.View()
	if k, _ := v.Keyspace("notes"); k.Resizing() || k.copies() != (Copies{3, 1, 3}) || v.Moving() || v.Quorums(0, k) != nil {
		t.Fatalf("in the end %+v", k)
	}
	if r := v.Rings(); r == changing || r == before.Rings() {
		t.Fatalf("Rings() = %q is the same as in an earlier state", r)
	}
}

// Releases that cannot change N must use the value whose owners have all data.
func TestOldReleasesUseOriginalN(t *testing.T) {
	s := openIsolated(t, clusterFile(5), &disk{})
	for _, put := range []func() (*View, error){
		func() (*View, error) { return s.PutKeyspace(t.Context(), resized(1)) },
		func() (*View, error) { return s.ResizeKeyspace(t.Context(), resized(3)) },
		func() (*View, error) { return s.ResizeKeyspace(t.Context(), resized(5)) },
		func() (*View, error) { return s.ResizeKeyspace(t.Context(), resized(1)) }, // revert an unfinished change
		func() (*View, error) { return s.ResizeKeyspace(t.Context(), resized(3)) },
	} {
		v, err := put()
		assert.OK(t, err)
		var old struct{ N, R, W int }
		if err := json.Unmarshal(v.doc.records[keyspaceKey("notes")].body, &old); err != nil || old.N != 1 || old.W != 1 {
			t.Fatalf("unexpected result: %+v, %v", old, err)
		}
	}
	v := s.View()
	if k, _ := v.Keyspace("notes"); fmt.Sprint(k.Numbers) != "[{1 1 1} {5 3 3} {3 2 2}]" || k.N != 3 {
		t.Fatalf("unexpected result: %+v", k)
	}
	assert.OK(t, s.Retire(t.Context(), v.Rings()))
	if b := string(s.View().doc.records[keyspaceKey("notes")].body); !strings.Contains(b, `"n":3,"r":2,"w":2`) || strings.Contains(b, "numbers") {
		t.Fatal(b)
	}
}

// TestKeyspaceRecords decodes released record formats and rejects invalid replication settings.
func TestKeyspaceRecords(t *testing.T) {
	const head, tail = `{"name":"notes","generation":1,`, `,"conflict":"siblings","durability":"sync","max_value_bytes":1`
	for body, want := range map[string]string{
		`"n":3,"r":2,"w":2` + tail + `}`: "{3 2 2} []",
		`"n":1,"r":1,"w":1` + tail + `,"numbers":[{"n":1,"r":1,"w":1},{"n":3,"r":2,"w":2}],"resized":"4-n1","wanted":3}`: "{3 2 2} [{1 1 1} {3 2 2}]",
		`"n":1,"r":1,"w":1` + tail + `,"numbers":[{"n":1,"r":1,"w":1},{"n":3,"r":2,"w":2}],"wanted":2}`:                  "",
		`"n":1,"r":1,"w":1` + tail + `,"numbers":[{"n":3,"r":2,"w":2}],"wanted":3}`:                                      "",
		`"n":1,"r":1,"w":1` + tail + `,"numbers":[{"n":1,"r":1,"w":1},{"n":1,"r":1,"w":1}],"wanted":1}`:                  "",
		`"n":1,"r":1,"w":1` + tail + `,"numbers":[{"n":1,"r":1,"w":1},{"n":3,"r":4,"w":2}],"wanted":1}`:                  "",
	} {
		var c decodedRecords
		c.read("keyspace/notes", []byte(head+body))
		got := ""
		for _, k := range c.keyspaces {
			got = fmt.Sprint(k.copies(), k.Numbers)
			again, err := json.Marshal(k.body())
			if err != nil || string(again) != head+body {
				t.Errorf("round trip: got %s, %v", again, err)
			}
		}
		if got != want {
			t.Errorf("%s: %s, want %s", body, got, want)
		}
	}
}

// For any concurrent changes of N and any order of exchanges, every two nodes share an active N,
// and all converge on one.
func TestResizesConverge(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		const n = 3
		f := clusterFile(5)
		states := make([]*State, n)
		for i := range states {
			states[i] = openIsolatedAs(t, f, f.Nodes[i].ID)
		}
		syncTo := func(a, b *State) {
			v := a.View()
			if _, _, err := b.Sync(v.Digest, v.encoded); err != nil {
				r.Fatal(err)
			}
		}
		known := func(s *State) Keyspace { k, _ := s.View().Keyspace(config.DefaultKeyspace); return k }
		// An N is retired only after every member has confirmed the active set.
		retire := func(s *State) {
			for _, o := range states {
				if o.View().Rings() != s.View().Rings() {
					return
				}
			}
			assert.OK(r, s.Retire(backgroundContext(), s.View().Rings()))
		}
		for range rapid.IntRange(1, 40).Draw(r, "steps") {
			s := states[rapid.IntRange(0, n-1).Draw(r, "at")]
			var err error
			switch rapid.IntRange(0, 4).Draw(r, "what") {
			case 0:
				k := known(s)
				k.N = rapid.IntRange(1, 5).Draw(r, "n")
				k.R, k.W = k.N/2+1, k.N/2+1
				_, err = s.ResizeKeyspace(backgroundContext(), k)
			case 1:
				k := known(s)
				k.MaxValueBytes = rapid.IntRange(1, 3).Draw(r, "bytes")
				if _, err = s.PutKeyspace(backgroundContext(), k); errors.Is(err, ErrImmutable) {
					r.Fatal("N changed by itself")
				}
			case 2:
				for i := range states {
					syncTo(states[i], s)
				}
				for i := range states {
					syncTo(s, states[i])
				}
			case 3:
				retire(s)
			case 4:
				syncTo(s, states[rapid.IntRange(0, n-1).Draw(r, "with")])
			}
			assert.OK(r, err)
			for _, a := range states {
				for _, b := range states {
					if !slices.ContainsFunc(known(a).activeCopies(), func(x Copies) bool {
						return slices.ContainsFunc(known(b).activeCopies(), func(y Copies) bool { return x.N == y.N })
					}) {
						r.Fatalf("no common active N: %v and %v", known(a), known(b))
					}
				}
			}
		}
		for range n {
			for i := range states {
				syncTo(states[i], states[(i+1)%n])
			}
		}
		retire(states[0])
		for _, s := range states {
			syncTo(states[0], s)
			if k := known(s); k.Resizing() || k.N != known(states[0]).N {
				r.Fatalf("in the end %+v", k)
			}
		}
	})
}
