package resolvers

import (
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/storage/store"
)

// scanCountingDisk has keys in every tree, and counts the scans of their indexes.
type scanCountingDisk struct {
	Disk
	scans int
}

func (*scanCountingDisk) TreeRoot(store.TreeID) (root merkle.Digest, sound bool) {
	return merkle.Item([]byte("k"), causal.Hash{1}), true
}

func (d *scanCountingDisk) Entries(store.TreeID, merkle.Position, merkle.Position, []byte, func(store.Entry) bool) error {
	d.scans++
	return nil
}

func TestConflictsSkipsTreesWithoutSiblings(t *testing.T) {
	const withConflict, uncounted = 1, 2
	counts := func(id store.TreeID) (store.KeyCounts, bool) {
		if id.Partition == withConflict {
			return store.KeyCounts{Live: 1, Conflicts: 1}, true
		}
		return store.KeyCounts{Live: 1}, id.Partition != uncounted
	}
	view := newFixture(t).state.View()
	ks, _ := view.Keyspace("notes")
	disk := &scanCountingDisk{}
	NewLaws(LawSettings{Disk: disk, KeyCounts: counts, Draw: func(uint64) uint64 { return 0 }}).Conflicts(view, ks)
	if disk.scans != 2 {
		t.Errorf("scanned %d of %d trees, want 2", disk.scans, view.Ring.Q())
	}
}
