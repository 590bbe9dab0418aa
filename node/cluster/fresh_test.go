package cluster

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
)

// A fresh node does not share its metadata. It adopts the cluster's, or persists its own after
// CommitBootstrap.
func TestFreshNode(t *testing.T) {
	t.Parallel()
	l, d := &logs{}, &disk{}
	outside := false
	hub := newHub()
	open := func() *State {
		t.Helper()
		o := hub.options("n2", clusterFile(4), d, l) // n4 is not known to the others
		o.Outside = func() bool { return outside }
		s, err := Open(o)
		assert.OK(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	members := func(s *State, want int) {
		t.Helper()
		if got := len(s.View().Members); got != want {
			t.Fatalf("%d members, want %d", got, want)
		}
	}
	old := openIsolated(t, clusterFile(3), &disk{})
	if _, err := old.PutKeyspace(t.Context(), keyspace("later")); err != nil {
		t.Fatal(err)
	}
	claim(t, old, 1)
	s := open()
	members(s, 4)
	if _, state, err := s.Sync(old.View().Digest, nil); err != nil || state != nil || !s.Fresh() {
		t.Fatalf("fresh node shared its metadata: %d bytes, %v", len(state), err)
	}
	if _, err := s.PutKeyspace(t.Context(), keyspace("early")); !errors.Is(err, ErrNotParticipating) {
		t.Fatalf("change on a fresh node: got %v, want ErrNotParticipating", err)
	}
	if _, _, err := s.Sync(old.View().Digest, old.View().encoded); err != nil || !s.Fresh() {
		t.Fatalf("the node adopted a cluster that admission has not chosen: %v", err)
	}
	s.ExpectCluster([16]byte{1})
	if _, found, _ := d.load(); found {
		t.Fatal("metadata was saved before CommitBootstrap")
	}
	if _, state, err := s.Sync(old.View().Digest, old.View().encoded); err != nil || len(state) > 0 || s.Fresh() {
		t.Fatalf("fresh node did not adopt the metadata: %d bytes, %v", len(state), err)
	}
	members(s, 3)
	assert.OK(t, s.Close())
	s = open()
	members(s, 3)
	outside = true
	if _, state, err := s.Sync([32]byte{}, nil); err != nil || state != nil || !s.FreshOrExcluded() {
		t.Fatalf("rejected node shared its metadata: %d bytes, %v", len(state), err)
	}

	if l.count("cluster bootstrapped") != 0 {
		t.Errorf("a node that adopted the metadata logged a bootstrap:\n%s", l)
	}

	d, outside = &disk{}, false
	s = open()
	if err := s.CommitBootstrap(); err != nil || s.Fresh() {
		t.Fatal(err)
	}
	if _, found, _ := d.load(); !found {
		t.Fatal("CommitBootstrap did not save the metadata")
	}
	if got := l.count("cluster bootstrapped"); got != 1 {
		t.Errorf("the bootstrap was logged %d times, want 1", got)
	}
	before := s.View().Digest
	if after, _, err := s.Sync(old.View().Digest, old.View().encoded); err != nil || after != before {
		t.Fatalf("the node merged the metadata of another cluster: %v", err)
	}
	if err := errors.Join(s.Reset(), s.Close()); err != nil || !open().Fresh() {
		t.Fatalf("the reset did not survive a restart: %v", err)
	}
}

// claim records a disk for the node of s.
func claim(t *testing.T, s *State, disk byte) {
	t.Helper()
	if _, err := s.Claim(Identity{Node: s.opts.Self, Disk: [16]byte{disk}, Boot: 1}, 0, 0); err != nil {
		t.Fatal(err)
	}
}

func TestFoundersAgreeOnClusterID(t *testing.T) {
	t.Parallel()
	l := &logs{}
	a, b := newHub().open(t, "n1", clusterFile(3), &disk{}, l), openIsolatedAs(t, clusterFile(3), "n2")
	claim(t, a, 1)
	claim(t, b, 2)
	earlier := a.View().ClusterID()
	assert.OK(t, errors.Join(a.joinEncoded(b.View().encoded), b.joinEncoded(a.View().encoded)))
	if got := b.View().Lineage(); got.ID != a.View().ClusterID() || !got.Has(earlier) || l.count("level=ERROR") > 0 {
		t.Errorf("%+v\n%s", got, l)
	}
}
