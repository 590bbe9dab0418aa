package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"dynamo/internal/assert"
)

// Candidates uploaded concurrently to two nodes are both kept until activation or a keyspace drop.
func TestCandidates(t *testing.T) {
	t.Parallel()
	s, peer := openIsolated(t, clusterFile(3), &disk{}), openIsolated(t, clusterFile(3), &disk{})
	peer.opts.Self = "n2"
	ctx := t.Context()
	nominate := func(to *State, candidates ...byte) {
		t.Helper()
		for _, c := range candidates {
			assert.OK(t, to.Nominate(ctx, "carts", Candidate{SHA256: hash{c}, Size: 9, Check: json.RawMessage(`{"outcome":"lawful"}`)}))
		}
	}
	want := func(candidates ...byte) {
		t.Helper()
		if _, _, err := s.Sync(peer.View().Digest, peer.View().encoded); err != nil {
			t.Fatal(err)
		}
		if _, _, err := peer.Sync(s.View().Digest, s.View().encoded); err != nil {
			t.Fatal(err)
		}
		for _, v := range []*View{s.View(), peer.View()} {
			got := make(map[byte]bool)
			for _, c := range v.Candidates("carts") {
				got[c.SHA256[0]] = true
			}
			all := make(map[byte]bool)
			for _, c := range candidates {
				all[c] = true
			}
			if fmt.Sprint(got) != fmt.Sprint(all) || len(v.Candidates("carts")) != len(candidates) {
				t.Fatalf("candidates %v, want %v", v.Candidates("carts"), candidates)
			}
		}
	}
	if err := s.Nominate(ctx, "carts", Candidate{}); !errors.Is(err, ErrUnknown) {
		t.Errorf("unknown keyspace: got %v, want ErrUnknown", err)
	}
	if _, err := s.PutKeyspace(ctx, keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	want()
	nominate(s, 1, 2)
	nominate(peer, 2, 3)
	want(1, 2, 3)
	const unlawful = `{"outcome":"unlawful"}`
	for _, c := range []byte{3, 4} { // uploaded through the peer; unknown
		assert.OK(t, s.Recheck(ctx, "carts", hash{c}, json.RawMessage(unlawful)))
	}
	want(1, 2, 3)
	for _, c := range peer.View().Candidates("carts") {
		if got := string(c.Check) == unlawful; got != (c.SHA256 == hash{3}) {
			t.Errorf("candidate %d after another check: %s", c.SHA256[0], c.Check)
		}
	}
	if _, err := s.Bind(ctx, Binding{Keyspace: "carts", SHA256: hash{2}}); err != nil {
		t.Fatal(err)
	}
	want(1, 3)
	assert.OK(t, s.Unbind(ctx, "carts"))
	want(1, 3) // candidate 2 is now in the binding history
	for i := range byte(2 * maxCandidates) {
		nominate(s, 100+i)
	}
	if want := 1 + maxCandidates; len(s.View().Candidates("carts")) != want {
		t.Errorf("%d candidates are kept, want %d", len(s.View().Candidates("carts")), want)
	}
	assert.OK(t, s.DropKeyspace(ctx, "carts"))
	want()
	if _, err := s.PutKeyspace(ctx, keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	want()
}
