package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func loopbackMember(i int) Member {
	a := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", 20000+10*i+port) }
	return Member{ID: fmt.Sprintf("n%d", i), Zone: "z", Weight: 1, HTTP: a(1), Peer: a(2), Gossip: a(3)}
}

func decide(t *testing.T, s *State, d Decision) {
	t.Helper()
	if _, err := s.Decide(t.Context(), d); err != nil {
		t.Fatal(err)
	}
}

func TestInvalidDecisions(t *testing.T) {
	t.Parallel()
	s := openIsolated(t, clusterFile(3), &disk{})
	n2, _ := s.View().Member("n2")
	with := func(m Member, f func(*Member)) Member { f(&m); return m }
	decide(t, s, Join(loopbackMember(4), false))
	for _, c := range []struct {
		d      Decision
		is     error
		detail string
	}{
		{Join(n2, false), nil, ""},
		{Join(loopbackMember(4), false), nil, ""},
		{Join(with(loopbackMember(4), func(m *Member) { m.Peer = strings.Replace(m.Peer, "127.0.0.1", "localhost", 1) }), false), nil, ""},
		{Join(with(loopbackMember(4), func(m *Member) { m.HTTP = "127.0.0.1:9" }), false), ErrConflict, "already a member, with http"},
		{Join(with(loopbackMember(5), func(m *Member) { m.HTTP = n2.Gossip }), false), ErrConflict, "belongs to node n2"},
		{Join(with(loopbackMember(5), func(m *Member) { m.HTTP = strings.Replace(n2.Gossip, "127.0.0.1", "LOCALHOST", 1) }), false), ErrConflict, "belongs to node n2"},
		{Join(with(loopbackMember(5), func(m *Member) { m.Weight = 0 }), false), ErrInvalid, "weight"},
		{Join(with(loopbackMember(5), func(m *Member) { m.Replaces = "n9" }), false), ErrConflict, "is not a member"},
		{Join(with(n2, func(m *Member) { m.Replaces = "n1" }), false), ErrConflict, "cannot replace node n1"},
		{Leave("n9"), ErrUnknown, "n9"},
		{Remove("n9"), ErrUnknown, "n9"},
	} {
		before := s.View().Digest
		_, err := s.Decide(t.Context(), c.d)
		if !errors.Is(err, c.is) || (err != nil && !strings.Contains(err.Error(), c.detail)) || s.View().Digest != before {
			t.Errorf("%v, want %v %s", err, c.is, c.detail)
		}
	}
	decide(t, s, Leave("n1"))
	if _, err := s.Decide(t.Context(), Leave("n2")); !errors.Is(err, ErrConflict) {
		t.Errorf("leaving two nodes for N = 3: got %v, want ErrConflict", err)
	}
}

// A leaving or lost node keeps its partitions until enough members exist for N replicas.
func TestLeaveWaitsForJoin(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]Decision{"leave": Leave("n1"), "remove": Remove("n1")} {
		s := openIsolated(t, clusterFile(3), &disk{})
		runs, boot := false, uint64(0)
		isRunning := func(id string) bool {
			boot++ // it is admitted before it can answer
			return s.RecordBoot(Identity{Node: id, Disk: [16]byte{4}, Boot: boot}, 0) == nil && runs
		}
		decide(t, s, Join(loopbackMember(4), false))
		decide(t, s, gone)
		if placed, err := s.Place(t.Context(), isRunning); placed || err != nil || !s.View().TooFewMembers() {
			t.Fatalf("%s: partitions were placed on fewer than N nodes: %v", name, err)
		}
		runs = true
		if placed, err := s.Place(t.Context(), isRunning); !placed || err != nil {
			t.Fatalf("%s: got %v, %v; want true, nil", name, placed, err)
		}
		if v := s.View(); v.TooFewMembers() || v.Ring.Tokens("n1") > 0 || v.Ring.Tokens("n4") == 0 {
			t.Fatalf("%s: n1 has %d partitions, n4 %d", name, v.Ring.Tokens("n1"), v.Ring.Tokens("n4"))
		}
	}
}
