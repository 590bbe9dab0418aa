package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/node/model/ring"
)

// joiningMember returns a member that is not in the cluster file.
func joiningMember(i int) Member {
	return Member{
		ID: fmt.Sprintf("n%d", i), Zone: "z", Weight: 1,
		HTTP: fmt.Sprintf("127.0.0.1:%d", 8100+i), Peer: fmt.Sprintf("127.0.0.1:%d", 8200+i), Gossip: fmt.Sprintf("127.0.0.1:%d", 8300+i),
	}
}

func allNodes(string) bool { return true }
func noNodes(string) bool  { return false }

// run performs all remaining membership steps as if every transfer had succeeded.
func run(t interface{ Fatal(...any) }, s *State) {
	ctx := backgroundContext()
	for range 10 {
		moving := s.View().Moving()
		placed, err := s.Place(ctx, allNodes)
		if err == nil {
			err = s.Retire(ctx, s.View().Rings())
		}
		if err == nil {
			err = s.Finish(ctx, allNodes)
		}
		if err != nil {
			t.Fatal(err)
		}
		if !placed && !moving {
			return
		}
	}
	t.Fatal("the membership change did not finish in 10 rounds")
}

func describe(v *View) string {
	var b strings.Builder
	for _, m := range slices.Concat(v.Members, v.Former) {
		fmt.Fprintf(&b, "%s=%s ", m.ID, m.Status)
	}
	return strings.TrimSpace(b.String())
}

func TestDecisions(t *testing.T) {
	other, elsewhere, taken := joiningMember(4), joiningMember(4), joiningMember(5)
	other.Weight, elsewhere.Peer, taken.Peer = 2, "127.0.0.1:9", "127.0.0.1:7201"
	replacement := joiningMember(4)
	replacement.Replaces = "n2"
	sameAddress := replacement
	sameAddress.Peer = clusterFile(3).Nodes[1].Peer
	for name, c := range map[string]struct {
		nodes int
		do    []Decision
		err   error
		want  string
	}{
		"join":                       {3, []Decision{Join(joiningMember(4), false), Join(joiningMember(4), false)}, nil, "n1=up n2=up n3=up n4=up"},
		"join with another weight":   {3, []Decision{Join(joiningMember(4), false), Join(other, false)}, nil, "n1=up n2=up n3=up n4=up"},
		"join with another address":  {3, []Decision{Join(joiningMember(4), false), Join(elsewhere, false)}, ErrConflict, ""},
		"join at a member's address": {3, []Decision{Join(taken, false)}, ErrConflict, ""},
		"join without a zone":        {3, []Decision{Join(Member{ID: "n9", Weight: 1}, false)}, ErrInvalid, ""},
		"leave":                      {4, []Decision{Leave("n2"), Leave("n2")}, nil, "n1=up n3=up n4=up n2=removed"},
		"leave too few":              {3, []Decision{Leave("n2")}, ErrConflict, ""},
		"leave again":                {5, []Decision{Leave("n2"), Leave("n3"), Leave("n4")}, ErrConflict, ""},
		"leave of a non-member":      {3, []Decision{Leave("n7")}, ErrUnknown, ""},
		"remove":                     {4, []Decision{Remove("n4"), Leave("n4")}, nil, "n1=up n2=up n3=up n4=removed"},
		"replace":                    {3, []Decision{Join(replacement, false), Join(replacement, false)}, nil, "n1=up n3=up n4=up n2=removed"},
		"replace, lost after all":    {3, []Decision{Join(replacement, false), Join(replacement, true)}, nil, "n1=up n3=up n4=up n2=removed"},
		"address of a lost node":     {3, []Decision{Join(sameAddress, true)}, nil, "n1=up n3=up n4=up n2=removed"},
		"address of a running node":  {3, []Decision{Join(sameAddress, false)}, ErrConflict, ""},
		"replace abandoned":          {3, []Decision{Join(replacement, false), Remove("n4")}, nil, "n1=up n2=up n3=up n4=removed"},
		"cancel a removal":           {4, []Decision{Remove("n4"), Cancel("n4", false)}, ErrConflict, ""},
		"cancel nothing":             {3, []Decision{Cancel("n2", false)}, ErrConflict, ""},
		"cancel an unknown node":     {3, []Decision{Cancel("n7", false)}, ErrUnknown, ""},
		"remove a joining node":      {3, []Decision{Join(joiningMember(4), false), Remove("n4")}, nil, "n1=up n2=up n3=up n4=removed"},
	} {
		t.Run(name, func(t *testing.T) {
			s := openIsolated(t, clusterFile(c.nodes), &disk{})
			if _, err := s.PutKeyspace(t.Context(), keyspace("notes")); err != nil {
				t.Fatal(err)
			}
			var err error
			for _, d := range c.do {
				before := s.View().Digest
				preview, failed := s.Preview(d)
				if s.View().Digest != before {
					t.Fatal("Preview changed the metadata")
				}
				var v *View
				if v, err = s.Decide(t.Context(), d); (err == nil) != (failed == nil) || (err == nil && describe(v) != describe(preview)) {
					t.Fatalf("Decide (error %v) differs from Preview (error %v)", err, failed)
				}
			}
			if !errors.Is(err, c.err) {
				t.Fatalf("%v, want %v", err, c.err)
			}
			if c.want == "" {
				return
			}
			run(t, s)
			if got := describe(s.View()); got != c.want {
				t.Fatalf("%s, want %s", got, c.want)
			}
			for _, d := range c.do[len(c.do)-1:] { // repeat the decision after it has completed
				if _, err := s.Decide(t.Context(), d); err != nil {
					t.Fatalf("repeated decision: %v", err)
				}
			}
		})
	}
}

// A successor receives exactly the replaced node's partitions, and only once it is running.
func TestReplacementMovesNothingElse(t *testing.T) {
	s := openIsolated(t, clusterFile(5), &disk{})
	before := s.View().Ring
	replacement := joiningMember(6)
	replacement.Replaces, replacement.Zone = "n2", "b"
	if _, err := s.Decide(t.Context(), Join(replacement, false)); err != nil {
		t.Fatal(err)
	}
	if placed, err := s.Place(t.Context(), noNodes); placed || err != nil {
		t.Fatalf("placed %t without the successor: %v; want false, nil", placed, err)
	}
	if placed, err := s.Place(t.Context(), allNodes); !placed || err != nil {
		t.Fatalf("placed %t: %v; want true, nil", placed, err)
	}
	v := s.View()
	for _, m := range ring.Diff(before, v.Ring, 3, 3).Moves {
		if m.From != "n2" || m.To != "n6" {
			t.Errorf("got move %+v, want only moves from n2 to n6", m)
		}
	}
	for p := range ring.Partition(v.Ring.Q()) {
		owners, sets := v.Owners(p, keyspace("notes")), v.Quorums(p, keyspace("notes"))
		moves := slices.Contains(owners, "n2")
		if moves != (len(owners) == 4) || moves != (len(sets) == 2) {
			t.Fatalf("partition %d: owners %v, quorums of %v", p, owners, sets)
		}
		if list, _ := v.PreferenceList(p, keyspace("notes")); len(list) != 6 {
			t.Fatalf("partition %d: got preference list %v, want 6 nodes", p, list)
		}
	}
}

// Nodes converge on the same rings for any order of commands, steps and exchanges. Active rings
// contain only known members, and the oldest active ring never moves backward.
func TestRingsConverge(t *testing.T) {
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
		for range rapid.IntRange(1, 25).Draw(r, "steps") {
			s := states[rapid.IntRange(0, n-1).Draw(r, "at")]
			number := s.View().newest().number
			id := rapid.IntRange(1, 8).Draw(r, "node")
			ctx := backgroundContext()
			var err error
			switch rapid.IntRange(0, 9).Draw(r, "what") {
			case 0:
				_, err = s.Decide(ctx, Join(joiningMember(max(id, 6)), false))
			case 7:
				m, known := s.View().Member(fmt.Sprint("n", id))
				m.Weight, m.Replaces = rapid.IntRange(1, 5).Draw(r, "weight"), ""
				if known {
					_, err = s.Decide(ctx, Join(m, false))
				}
			case 8:
				_, err = s.Decide(ctx, Cancel(fmt.Sprint("n", id), rapid.Bool().Draw(r, "lost")))
			case 9:
				m := joiningMember(rapid.IntRange(6, 8).Draw(r, "successor"))
				m.Replaces = fmt.Sprint("n", min(id, 5))
				_, err = s.Decide(ctx, Join(m, rapid.Bool().Draw(r, "lost")))
			case 1:
				_, err = s.Decide(ctx, Leave(fmt.Sprint("n", id)))
			case 2:
				_, err = s.Decide(ctx, Remove(fmt.Sprint("n", id)))
			case 3:
				_, err = s.Place(ctx, allNodes)
			case 4:
				err = s.Retire(ctx, s.View().Rings())
			case 5:
				err = s.Finish(ctx, allNodes)
			case 6:
				syncTo(s, states[rapid.IntRange(0, n-1).Draw(r, "with")])
			}
			if err != nil && !errors.Is(err, ErrConflict) && !errors.Is(err, ErrUnknown) {
				r.Fatal(err)
			}
			if now := s.View().newest().number; now < number {
				r.Fatalf("ring number went from %d back to %d", number, now)
			}
		}
		for range n {
			for i := range states {
				syncTo(states[i], states[(i+1)%n])
			}
		}
		for _, s := range states[1:] {
			if a, b := states[0].View(), s.View(); a.Rings() != b.Rings() || describe(a) != describe(b) {
				r.Fatalf("%q with %s, and %q with %s", a.Rings(), describe(a), b.Rings(), describe(b))
			}
		}
		run(r, states[0])
		v := states[0].View()
		if v.TooFewMembers() {
			return // leaving members stay until others have joined
		}
		for _, m := range v.Members {
			if m.Status != Up || v.Ring.Tokens(m.ID) == 0 || v.Misplaced(m) {
				r.Fatalf("%s is %s in the end, with %d tokens", m.ID, m.Status, v.Ring.Tokens(m.ID))
			}
		}
		for _, m := range v.Former {
			if v.Placed(m.ID) {
				r.Fatalf("%s was removed and has partitions", m.ID)
			}
		}
	})
}

// A new weight or zone moves as few partitions as possible and leaves the active bootstrap ring
// unchanged. Repeating the change on another node is a no-op.
func TestWeightChanges(t *testing.T) {
	f := clusterFile(4)
	s := openIsolated(t, f, &disk{})
	before := s.View()
	heavy := NewMember(f.Nodes[1])
	heavy.Weight = 3
	if _, err := s.Decide(t.Context(), Join(heavy, false)); err != nil {
		t.Fatal(err)
	}
	v := s.View()
	if m, _ := v.Member("n2"); m.Weight != 3 || !v.Misplaced(m) || v.Ring.Tokens("n2") != before.Ring.Tokens("n2") {
		t.Fatalf("decided: %+v, %d partitions", m, v.Ring.Tokens("n2"))
	}
	if placed, err := s.Place(t.Context(), allNodes); !placed || err != nil {
		t.Fatalf("placed %t: %v; want true, nil", placed, err)
	}
	v = s.View()
	for _, m := range ring.Diff(v.Previous(), v.Ring, 1, 1).Moves {
		if m.To != "n2" {
			t.Errorf("got move %+v, want only moves to n2", m)
		}
	}
	if got := v.Ring.Tokens("n2"); got != 8 { // 3 of 6 shares of 16
		t.Errorf("got %d partitions, want 8", got)
	}
	for p := range ring.Partition(v.Ring.Q()) {
		if v.Previous().Owner(p) != before.Ring.Owner(p) {
			t.Fatalf("the owner of partition %d changed in the previous ring", p)
		}
	}
	run(t, s)
	heavy.Weight, heavy.Zone = 1, "a"
	if _, err := s.Decide(t.Context(), Join(heavy, false)); err != nil {
		t.Fatal(err)
	}
	run(t, s)
	v = s.View()
	if m, _ := v.Member("n2"); m.Zone != "a" || m.Status != Up || v.Ring.Tokens("n2") != 4 {
		t.Errorf("in the end %+v with %d partitions", m, v.Ring.Tokens("n2"))
	}
	if _, err := s.Decide(t.Context(), Remove("n2")); err != nil {
		t.Fatal(err)
	}
	run(t, s)
	if _, err := s.Decide(t.Context(), Join(NewMember(f.Nodes[1]), false)); err != nil {
		t.Fatal(err)
	}
	run(t, s)
	if m, _ := s.View().Member("n2"); m.Zone != "b" || m.Weight != 1 {
		t.Errorf("after rejoining: got %+v, want zone b and weight 1", m)
	}
}
