package cluster

import (
	"errors"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/ring"
)

func mustDecide(t *testing.T, s *State, decisions ...Decision) {
	t.Helper()
	for _, d := range decisions {
		if _, err := s.Decide(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
}

func mustPlace(t *testing.T, s *State) {
	t.Helper()
	if placed, err := s.Place(t.Context(), allNodes); !placed || err != nil {
		t.Fatalf("placed %t: %v; want true, nil", placed, err)
	}
}

func TestCancelRestoresPlacement(t *testing.T) {
	successor, n2 := joiningMember(5), NewMember(clusterFile(4).Nodes[1])
	heavy := n2
	successor.Replaces, heavy.Weight = "n2", 3
	for name, c := range map[string]struct{ change, cancel Decision }{
		"join":               {Join(joiningMember(5), false), Cancel("n5", false)},
		"join, node lost":    {Join(joiningMember(5), false), Cancel("n5", true)},
		"leave":              {Leave("n2"), Cancel("n2", false)},
		"leave, by join":     {Leave("n2"), Join(n2, false)},
		"replace, old node":  {Join(successor, false), Cancel("n2", false)},
		"replace, new node":  {Join(successor, false), Cancel("n5", false)},
		"replace, node lost": {Join(successor, false), Cancel("n2", true)},
		"weight":             {Join(heavy, false), Cancel("n2", false)},
	} {
		t.Run(name, func(t *testing.T) {
			for _, started := range []bool{false, true} {
				s := openIsolated(t, clusterFile(4), &disk{})
				before := s.View().Ring
				mustDecide(t, s, c.change)
				if started {
					mustPlace(t, s)
				}
				mustDecide(t, s, c.cancel, c.cancel)
				if started {
					mustPlace(t, s)
					if n := len(s.View().placements); n != 3 {
						t.Errorf("%d active rings, want 3", n)
					}
				}
				run(t, s)
				mustDecide(t, s, c.cancel)
				v := s.View()
				if len(v.Members) != 4 || slices.ContainsFunc(v.Members, func(m Member) bool { return m.Status != Up }) {
					t.Errorf("started %t: %s", started, describe(v))
				}
				if moves := ring.Diff(before, v.Ring, 1, 1).Moves; len(moves) > 0 {
					t.Errorf("started %t: partitions moved: %v", started, moves)
				}
			}
		})
	}
}

func TestCancelDuringFinish(t *testing.T) {
	s := openIsolated(t, clusterFile(4), &disk{})
	mustDecide(t, s, Leave("n2"))
	mustPlace(t, s)
	drained := func(id string) bool {
		mustDecide(t, s, Cancel(id, false))
		return true
	}
	assert.OK(t, errors.Join(s.Retire(t.Context(), s.View().Rings()), s.Finish(t.Context(), drained)))
	run(t, s)
	if v := s.View(); v.members["n2"].Status != Up || !v.Placed("n2") {
		t.Error(describe(v))
	}
}

func TestRemovalOutranksConcurrentCancel(t *testing.T) {
	a, b := openIsolatedAs(t, clusterFile(4), "n1"), openIsolatedAs(t, clusterFile(4), "n3")
	mustDecide(t, a, Remove("n2"))
	mustDecide(t, b, Leave("n2"), Cancel("n2", false))
	if _, _, err := b.Sync(a.View().Digest, a.View().encoded); err != nil {
		t.Fatal(err)
	}
	if _, member := b.View().Member("n2"); member {
		t.Error(describe(b.View()))
	}
}

func TestReusedIDKeepsFirstRing(t *testing.T) {
	s := openIsolated(t, clusterFile(4), &disk{})
	before, heavy := s.View().Ring, NewMember(clusterFile(4).Nodes[1])
	heavy.Weight = 3
	mustDecide(t, s, Remove("n2"), Join(heavy, false))
	if moves := ring.Diff(before, s.View().Previous(), 1, 1).Moves; len(moves) > 0 {
		t.Errorf("owners changed without a transfer: %v", moves)
	}
	run(t, s)
	if got := s.View().Ring.Tokens("n2"); got != 8 {
		t.Errorf("n2 has %d partitions, want 8", got)
	}
}
