package paxos

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// sets parses voters such as "abc bcd", with one letter for each node.
func sets(s string) (v Voters) {
	for set := range strings.FieldsSeq(s) {
		v = append(v, strings.Split(set, ""))
	}
	return v
}

func TestRoundQuorums(t *testing.T) {
	for _, c := range []struct {
		voters, accepted, stored   string
		chosen, durable, unanimous bool
	}{
		{"a", "a", "a", true, true, true},
		{"ab", "a", "a", false, false, false},
		{"abc", "aa", "aa", false, false, false},
		{"abc", "ad", "ad", false, false, false},
		{"abc", "ab", "a", true, false, false},
		{"abc", "ab", "ac", true, false, false},
		{"abc", "ab", "ab", true, true, false},
		{"abc", "abc", "bc", true, true, true},
		{"abcd", "ab", "ab", false, false, false},
		{"abc bcd", "ab", "ab", false, false, false},
		{"abc bcd", "bc", "bc", true, true, false},
		{"abc bcd", "abcd", "abcd", true, true, false},
	} {
		r := NewRound(sets(c.voters), 1)
		for _, node := range c.accepted {
			r.OnAccept(string(node))
		}
		for _, node := range c.stored {
			r.OnStore(string(node))
		}
		if r.Chosen() != c.chosen || r.Durable() != c.durable || r.Unanimous() != c.unanimous {
			t.Errorf("%+v: got chosen %t, durable %t, unanimous %t", c, r.Chosen(), r.Durable(), r.Unanimous())
		}
	}
}

func TestRoundPromises(t *testing.T) {
	x, y := Record{3, []byte("x")}, Record{5, []byte("y")}
	for name, c := range map[string]struct {
		records                         []Record
		prepared, unfinished, mayRefuse bool
		proposal                        string
	}{
		"minority":               {records: []Record{{}}},
		"majority":               {records: []Record{{}, {}}, prepared: true},
		"all":                    {records: []Record{{}, {Ballot: 2}, {}}, prepared: true, mayRefuse: true},
		"last has a proposal":    {records: []Record{{}, {}, x}, prepared: true, unfinished: true, proposal: "x"},
		"highest proposal":       {records: []Record{y, x}, prepared: true, unfinished: true, proposal: "y"},
		"highest is released":    {records: []Record{x, {Ballot: 4}}, prepared: true, unfinished: true},
		"same round is released": {records: []Record{x, {Ballot: 3}}, prepared: true, unfinished: true},
	} {
		r := NewRound(sets("abc"), 9)
		for i, record := range c.records {
			r.OnPromise("abc"[i:i+1], record)
		}
		proposal, found := r.Unfinished()
		if r.Prepared() != c.prepared || found != c.unfinished || string(proposal) != c.proposal || r.MayRefuse() != c.mayRefuse {
			t.Errorf("%s: got prepared %t, unfinished %t %q, may refuse %t", name, r.Prepared(), found, proposal, r.MayRefuse())
		}
	}
}

func TestReleased(t *testing.T) {
	for _, c := range []struct {
		ballot    uint64
		unanimous bool
		want      Record
	}{
		{4, true, Record{5, []byte("x")}},
		{6, true, Record{5, []byte("x")}},
		{5, false, Record{Ballot: 5}},
		{5, true, Record{}},
	} {
		if got := (Record{5, []byte("x")}).Released(c.ballot, c.unanimous); got.Ballot != c.want.Ballot || got.Open() != c.want.Open() {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// Bounded promises may refuse more than a map of all keys would, but never less.
func TestPromisesAreNeverForgotten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const keys = 8
		capacity := rapid.IntRange(1, keys+1).Draw(t, "capacity")
		p, exact := NewPromises(2, capacity), [keys]uint64{2, 2, 2, 2, 2, 2, 2, 2}
		for range 60 {
			key, ballot := rapid.Uint64Range(0, keys-1).Draw(t, "key"), rapid.Uint64Range(1, 30).Draw(t, "ballot")
			var ok, allowed bool
			switch step := rapid.IntRange(0, 20).Draw(t, "step"); {
			case step == 0:
				p.Raise(ballot)
				for k := range exact {
					exact[k] = max(exact[k], ballot)
				}
			case step%2 == 0:
				_, ok = p.Prepare(key, ballot)
				allowed = ballot > exact[key]
			default:
				_, ok = p.Accept(key, ballot)
				allowed = ballot >= exact[key]
			}
			if (ok && !allowed) || (!ok && allowed && capacity > keys) {
				t.Fatalf("ballot %d against the promise %d: got %t", ballot, exact[key], ok)
			}
			if ok {
				exact[key] = ballot
			}
			if p.Highest() < exact[key] || len(p.recent)+len(p.older) > 2*capacity {
				t.Fatalf("got %+v with the promise %d", p, exact[key])
			}
		}
	})
}
