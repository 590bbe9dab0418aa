package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/receiptlog"
)

// trees are the hash trees of a disk, one for each partition and keyspace. Anti-entropy compares them.
//
// Only the branches of a tree are stored. Its leaves are computed from the index, which has an entry with the
// hash of each replica. A digest is the exclusive or of one hash per key, so a write updates its branch by
// subtracting the old object and adding the new one, without reading any other key.
//
// Invariant: one journal entry changes a replica, its index entry and its branch, so they agree after a crash.
// Only corruption can break that; CheckTree then repairs the index and the branches.
type trees struct {
	// A tree is removed only with its keyspace.
	mu struct {
		sync.RWMutex
		byID map[TreeID]*tree
		// sorted has the keys of byID in order. It is nil after a tree was added or removed, until all sorts them again.
		sorted []TreeID
		// changes counts the additions and removals.
		changes uint64
		// byKeyspace and usage have an entry for each keyspace that has a tree. Elements of the slices never change.
		byKeyspace map[uint64][]*tree
		usage      map[uint64]*keyspaceUsage
	}
}

// tree is the in-memory state of the replicas of one keyspace in one partition.
type tree struct {
	id TreeID
	// usage is shared by the trees of the keyspace.
	usage *keyspaceUsage
	// mu serializes the changes of the tree and its replicas.
	mu struct {
		sync.Mutex
		treeState
		// removed means that the store no longer knows this tree, which must therefore take no write.
		removed bool
	}
	// view is the state for readers, which must not wait while mu is held for a write-back. Writers
	// must hold both mu and view's own lock. Readers need only one of the two.
	view struct {
		sync.Mutex
		root    merkle.Digest
		sound   bool
		counter keyCounter
		// dirty has the dirty records by user key. changedLists is the union of their changedLists.
		dirty        map[string]*dirtyRecord
		changedLists uint8
		// receipts has the receipts of the writes that made the dirty records.
		receipts receiptlog.Dirty
		// dirtyCapacity is the initial size of dirty, which is the one that it had at the last write-back. A steady
		// load then need not grow it.
		dirtyCapacity int
		summaries     treeSummaries
	}
}

// treeState summarizes the replicas of a tree, including the dirty ones.
type treeState struct {
	merkle.Tree
	// sound is false until a missing hash tree has been rebuilt. Anti-entropy skips the tree meanwhile.
	sound   bool
	counter keyCounter
	size    treeSize
	// changed marks the branches in which a replica has changed since Open.
	changed [merkle.Branches]bool
}

// publish updates the view. The caller holds mu, unless the store is being opened.
func (t *tree) publish() {
	t.view.Lock()
	defer t.view.Unlock()
	t.view.root = t.mu.Root()
	t.view.sound = t.mu.sound
	t.view.counter = t.mu.counter
	t.view.summaries.complete = t.mu.sound && uint64(len(t.view.summaries.byKey)) == t.view.root.Count
}

// snapshotTree returns a database snapshot with all replicas of a tree, and the matching state.
func (s *Store) snapshotTree(t *tree) (*pebble.Snapshot, treeState, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := s.writeBackLocked(t); err != nil {
		return nil, treeState{}, err
	}
	return s.db.NewSnapshot(), t.mu.treeState, nil
}

func (t *trees) init() {
	t.mu.byID = make(map[TreeID]*tree)
	t.mu.sorted = nil
	t.mu.byKeyspace = make(map[uint64][]*tree)
	t.mu.usage = make(map[uint64]*keyspaceUsage)
}

// get returns nil if there is no such tree.
func (t *trees) get(id TreeID) *tree {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.byID[id]
}

// all returns the trees, ordered by partition. The slice is shared.
func (t *trees) all() []TreeID {
	t.mu.RLock()
	ids, changes := t.mu.sorted, t.mu.changes
	if ids != nil {
		t.mu.RUnlock()
		return ids
	}
	ids = slices.AppendSeq(make([]TreeID, 0, len(t.mu.byID)), maps.Keys(t.mu.byID))
	t.mu.RUnlock()

	slices.SortFunc(ids, compareTrees) // without the lock, which every request needs
	t.mu.Lock()
	defer t.mu.Unlock()
	if changes == t.mu.changes {
		t.mu.sorted = ids
	}
	return ids
}

// ofKeyspace returns the trees of a keyspace. The slice is shared.
func (t *trees) ofKeyspace(keyspace uint64) []*tree {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.byKeyspace[keyspace]
}

// getOrAdd returns the tree, new and empty if there was none.
func (t *trees) getOrAdd(id TreeID) *tree {
	if tr := t.get(id); tr != nil {
		return tr
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	tr := t.mu.byID[id]
	if tr == nil {
		if t.mu.usage[id.Keyspace] == nil {
			t.mu.usage[id.Keyspace] = new(keyspaceUsage)
		}
		tr = &tree{id: id, usage: t.mu.usage[id.Keyspace]}
		tr.mu.sound, tr.mu.counter.known = true, true
		tr.publish()
		t.mu.byID[id] = tr
		t.mu.changes++
		t.mu.sorted = nil
		t.mu.byKeyspace[id.Keyspace] = append(t.mu.byKeyspace[id.Keyspace], tr)
	}
	return tr
}

// lock is like getOrAdd, but also locks the tree's mu, which keeps it from being removed.
func (t *trees) lock(id TreeID) *tree {
	for {
		tr := t.getOrAdd(id)
		tr.mu.Lock()
		if !tr.mu.removed {
			return tr
		}
		tr.mu.Unlock()
	}
}

// remove forgets an empty tree. The caller holds tr.mu.
func (t *trees) remove(tr *tree) {
	t.mu.Lock()
	defer t.mu.Unlock()
	tr.mu.removed = true
	delete(t.mu.byID, tr.id)
	t.mu.sorted = nil
	t.mu.changes++
	keyspace := tr.id.Keyspace
	t.mu.byKeyspace[keyspace] = slices.DeleteFunc(slices.Clone(t.mu.byKeyspace[keyspace]), func(o *tree) bool { return o == tr })
	if len(t.mu.byKeyspace[keyspace]) == 0 {
		delete(t.mu.byKeyspace, keyspace)
		delete(t.mu.usage, keyspace)
	}
}

func setBranch(b *pebble.Batch, id TreeID, branch int, d merkle.Digest) (err error) {
	key := record.BranchKey(id, branch)
	if d.IsZero() {
		err = b.Delete(key, nil)
	} else {
		var digest [merkle.DigestBytes]byte
		// The checksum is computed in the batch, because its arguments would escape to the heap.
		op := b.SetDeferred(len(key), 1+len(digest)+record.ChecksumBytes)
		copy(op.Key, key)
		record.AppendBlob(op.Value[:0], op.Key, d.AppendTo(digest[:0]))
		err = op.Finish()
	}
	if err != nil {
		return fmt.Errorf("store: writing a tree: %w", err)
	}
	return nil
}

// loadTrees reads the branch digests. It returns false if they are incomplete or corrupt.
func (s *Store) loadTrees() (sound bool, err error) {
	v, ok, err := s.Meta(metaTrees)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return false, err
	}
	sound = err == nil && ok && slices.Equal(v, []byte{treesV1})
	lower := []byte{record.FamilyTree}
	err = s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		id, branch, err := record.DecodeBranchKey(it.Key())
		var d merkle.Digest
		if err == nil {
			d, err = branchDigestAt(it)
		}
		if err != nil {
			s.log.Error("a hash tree is corrupt and will be rebuilt", "dir", s.dir, "err", err)
			sound = false
			return true, nil
		}
		t := s.trees.getOrAdd(id)
		t.mu.SetBranch(branch, d)
		t.mu.counter.known = false
		t.resetSize(replicaBytes{}, false)
		t.publish()
		return true, nil
	})
	if errors.Is(err, ErrCorrupt) {
		return false, nil // counted and logged
	}
	return sound, err
}

func branchDigestAt(it *pebble.Iterator) (merkle.Digest, error) {
	raw, err := it.ValueAndErr()
	if err != nil {
		return merkle.Digest{}, err
	}
	b, err := record.DecodeBlob(it.Key(), raw)
	if err != nil {
		return merkle.Digest{}, err
	}
	return merkle.DecodeDigest(b)
}

// metaTrees is the metadata that marks the trees as complete. Its value is their version.
const (
	metaTrees = "trees"
	treesV1   = 1
)

// TreesInDoubt reports whether all trees need CheckTree: after an unclean shutdown, if trees are
// missing or have another version, or after a read found an inconsistency. Pass upTo to
// TreesChecked.
func (s *Store) TreesInDoubt() (upTo uint64, doubted bool) { return s.verifyRequests.Pending() }

// Trees returns all trees, ordered by partition. Some may be empty.
func (s *Store) Trees() []TreeID { return slices.Clone(s.trees.all()) }

// TreeRoot returns the digest of a tree. sound is false while the tree is being rebuilt. It never
// waits for the disk.
func (s *Store) TreeRoot(id TreeID) (root merkle.Digest, sound bool) {
	t := s.trees.get(id)
	if t == nil {
		return merkle.Digest{}, true
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.root, t.view.sound
}

// TreeBranches returns the digests below the root.
func (s *Store) TreeBranches(id TreeID) []merkle.Digest {
	out := make([]merkle.Digest, merkle.Branches)
	t := s.trees.get(id)
	if t == nil {
		return out
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range out {
		out[i] = t.mu.Branch(i)
	}
	return out
}

// TreeLeaves returns the digests below a branch. They are summed up from the index.
func (s *Store) TreeLeaves(id TreeID, branch int) ([]merkle.Digest, error) {
	out := make([]merkle.Digest, merkle.Leaves)
	from := merkle.Position(branch * merkle.Leaves)
	err := s.Entries(id, from, from+merkle.Leaves, nil, func(e Entry) bool {
		leaf := int(e.Position() - from)
		out[leaf] = out[leaf].Add(merkle.Item(e.Key, e.Hash))
		return true
	})
	return out, err
}

func compareTrees(a, b TreeID) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Keyspace, b.Keyspace))
}

// openTrees loads the trees. Incomplete trees are deleted, and rebuilt while the node serves.
func (s *Store) openTrees() error {
	complete, err := s.loadTrees()
	if err != nil {
		return err
	}
	if !complete || !s.CleanBoot() {
		s.verifyRequests.Raise()
	}
	if complete {
		if !s.repaired {
			s.crashCheck, _ = s.verifyRequests.Pending()
		}
		return nil
	}
	s.trees.init()
	b := s.db.NewBatch()
	// Remove the mark that the trees are complete. Otherwise a restart during the rebuild would take the missing
	// trees for empty ones.
	for _, key := range record.MetaKeys(metaTrees) {
		if err := b.Delete(key, nil); err != nil {
			return fmt.Errorf("dropping the trees: %w", err)
		}
	}
	for _, family := range []byte{record.FamilyIndex, record.FamilyTree} {
		some := false
		err := s.each([]byte{family}, []byte{family + 1}, func(*pebble.Iterator) (bool, error) {
			some = true
			return false, nil
		})
		if !some && err == nil {
			continue // already empty; a range deletion would only add compaction work
		}
		if err := b.DeleteRange([]byte{family}, []byte{family + 1}, nil); err != nil {
			return fmt.Errorf("dropping the trees: %w", err)
		}
	}
	if err := s.commit(b); err != nil {
		return err
	}
	ids, err := s.scopes()
	for _, id := range ids {
		t := s.trees.getOrAdd(id)
		t.mu.sound, t.mu.counter.known = false, false
		t.resetSize(replicaBytes{}, false)
		t.publish()
	}
	if err == nil && len(ids) == 0 {
		upTo, _ := s.TreesInDoubt()
		return s.TreesChecked(upTo)
	}
	return err
}

// scopes returns the trees that have replicas in the database, with one seek for each.
func (s *Store) scopes() ([]TreeID, error) {
	var out []TreeID
	lower, upper := []byte{record.FamilyOwn}, []byte{record.FamilyOwn + 1}
	for lower != nil {
		var next []byte
		err := s.each(lower, upper, func(it *pebble.Iterator) (bool, error) {
			ref, err := record.DecodeRef(it.Key())
			if err != nil {
				next = append(bytes.Clone(it.Key()), 0)
				return false, nil
			}
			out = append(out, ref.Tree())
			next = record.Successor(record.AppendScope([]byte{record.FamilyOwn}, ref.Partition, ref.Keyspace))
			return false, nil
		})
		if err != nil {
			return nil, err
		}
		lower = next
	}
	return out, nil
}
