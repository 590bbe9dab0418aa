package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// TreeCheck is the result of CheckTree.
type TreeCheck struct {
	// Copies and Bytes count the replicas that were read.
	Copies, Bytes int
	// Entries counts wrong or missing index and list entries, and Stray the index entries without a
	// replica. All have been repaired.
	Entries, Stray int
	// Branches counts the digests that were wrong and have been repaired.
	Branches int
	// Corrupt are the copies that cannot be read. Their entries are left as they are.
	Corrupt []Ref
	// Damaged are the placeholders of copies that were in a damaged table. OnCorrupt is not called for them.
	Damaged []Ref
}

// CheckTree reads all replicas of a tree, and repairs the index and the branch digests where they
// differ. Writes may continue meanwhile: CheckTree computes the difference between the stored and the
// correct digests on a snapshot, and then applies that difference to the current digests. pace is
// called periodically with the bytes read, and may block.
//
// If an unclean shutdown is the only reason for the check, it first compares sums, and looks at single keys only if
// those differ. That leaves the key lists to later checks.
func (s *Store) CheckTree(ctx context.Context, id TreeID, pace func(bytes int)) (TreeCheck, error) {
	if err := s.enter(); err != nil {
		return TreeCheck{}, err
	}
	defer s.exit()
	t := s.trees.getOrAdd(id)
	listed := s.KeysListed()
	snap, base, err := s.snapshotTree(t)
	if err != nil {
		return TreeCheck{}, err
	}
	c := &treeCheck{store: s, ctx: ctx, id: id, snap: snap, pace: pace, listed: listed}
	if upTo, pending := s.TreesInDoubt(); pending && upTo == s.crashCheck {
		if agree, err := c.sumsAgree(&base.Tree); agree || err != nil {
			return c.TreeCheck, errors.Join(err, snap.Close())
		}
		c.TreeCheck = TreeCheck{}
	}
	err = errors.Join(c.run(), snap.Close())
	if err != nil {
		return c.TreeCheck, err
	}
	return c.TreeCheck, c.repair(t, &base.Tree)
}

type treeCheck struct {
	TreeCheck
	store *Store
	ctx   context.Context
	id    TreeID
	snap  *pebble.Snapshot
	pace  func(int)
	// computed is the tree computed from the replicas.
	computed merkle.Tree
	// indexed counts the replicas that have an index entry. wrong has the keys to reindex.
	indexed int
	wrong   [][]byte
	// unpaced counts the bytes that were read since the last call of pace.
	unpaced int
	// listed is true if the key lists are complete, and can therefore be checked too.
	listed bool
}

const paceBytes = 1 << 20

// count accounts for a replica that was read, and may pause.
func (c *treeCheck) count(raw []byte) {
	c.Copies++
	c.Bytes += len(raw)
	c.unpaced += len(raw)
	if c.unpaced >= paceBytes {
		c.pace(c.unpaced)
		c.unpaced = 0
	}
}

func addToTree(t *merkle.Tree, key []byte, hash causal.Hash) {
	branch := merkle.PositionOf(key).Branch()
	t.SetBranch(branch, t.Branch(branch).Add(merkle.Item(key, hash)))
}

// sumsAgree reports whether the replicas and the index are intact, and each add up to the stored tree. It reads
// both in order, and looks nothing up.
func (c *treeCheck) sumsAgree(stored *merkle.Tree) (bool, error) {
	scope := record.AppendScope([]byte{record.FamilyOwn}, c.id.Partition, c.id.Keyspace)
	agree, err := c.addsUpTo(stored, scope, record.Successor(scope), func(key, raw []byte) (causal.Hash, bool) {
		c.count(raw)
		object, err := record.ObjectBytes(key, raw)
		return causal.HashOf(object), err == nil
	})
	if !agree {
		return false, err
	}
	return c.addsUpTo(stored, record.IndexScope(c.id, 0), record.IndexScope(c.id, merkle.Positions), func(_, raw []byte) (causal.Hash, bool) {
		e, err := record.DecodeEntry(raw)
		return e.Hash, err == nil
	})
}

// addsUpTo reports whether the database entries in [lower, upper) add up to a tree. Their keys must consist of a
// prefix that is as long as lower, and the user's key.
func (c *treeCheck) addsUpTo(want *merkle.Tree, lower, upper []byte, hashOf func(key, raw []byte) (hash causal.Hash, intact bool)) (bool, error) {
	var sum merkle.Tree
	intact := true
	err := c.store.eachIn(c.snap, lower, upper, func(it *pebble.Iterator) (bool, error) {
		var hash causal.Hash
		hash, intact = hashOf(it.Key(), it.Value())
		addToTree(&sum, it.Key()[len(lower):], hash)
		return intact, context.Cause(c.ctx)
	})
	return err == nil && intact && sum == *want, err
}

func (c *treeCheck) run() error {
	scope := record.AppendScope([]byte{record.FamilyOwn}, c.id.Partition, c.id.Keyspace)
	it, err := c.snap.NewIter(&pebble.IterOptions{LowerBound: scope, UpperBound: record.Successor(scope)})
	if err != nil {
		return c.store.readError(Ref{}, "the database", err)
	}
	for ok := it.First(); ok && c.ctx.Err() == nil; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err == nil {
			err = c.checkReplica(it.Key(), v)
		}
		if err != nil {
			return errors.Join(c.store.readError(Ref{}, "copies", err), it.Close())
		}
	}
	if err := it.Close(); err != nil {
		return c.store.readError(Ref{}, "copies", err)
	}
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	return c.findOrphanEntries()
}

// checkReplica compares one replica with its index and list entries.
func (c *treeCheck) checkReplica(key, raw []byte) error {
	ref, err := record.DecodeRef(key)
	if err != nil {
		return err
	}
	c.count(raw)
	entry, found, err := c.entry(ref.Key)
	if err != nil {
		return err
	}
	if found {
		c.indexed++
	}
	// For an unreadable replica, the hash in the index is the best that is known.
	hash := entry.Hash
	if b, err := record.ObjectBytes(key, raw); err == nil {
		hash = causal.HashOf(b)
	} else if record.IsPlaceholder(raw) {
		ref.Key = bytes.Clone(ref.Key)
		c.Damaged = append(c.Damaged, ref)
	} else {
		ref.Key = bytes.Clone(ref.Key)
		c.Corrupt = append(c.Corrupt, ref)
		_ = c.store.corrupt(ref, "", err) // reports it; the check continues
	}
	addToTree(&c.computed, ref.Key, hash)
	correct := hash == entry.Hash && found
	if correct && c.listed {
		if correct, err = c.onLists(ref.Key, entry.Flags); err != nil {
			return err
		}
	}
	if !correct {
		c.wrong = append(c.wrong, bytes.Clone(ref.Key))
	}
	return nil
}

// onLists reports whether a key is on the lists that it should be on.
func (c *treeCheck) onLists(key []byte, flags record.EntryFlags) (bool, error) {
	for _, l := range record.Lists() {
		if !flags.InList(l) {
			continue
		}
		_, closer, err := c.snap.Get(record.ListKey(c.id.Keyspace, l, key))
		if errors.Is(err, pebble.ErrNotFound) {
			return false, nil
		}
		if err == nil {
			err = closer.Close()
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// entry returns the index entry of a key and whether it exists. A malformed entry is returned as the
// zero Entry, so that the caller sees a hash mismatch and rewrites it.
func (c *treeCheck) entry(key []byte) (Entry, bool, error) {
	v, closer, err := c.snap.Get(record.IndexKey(c.id, key))
	if errors.Is(err, pebble.ErrNotFound) {
		return Entry{}, false, nil
	}
	if err != nil {
		return Entry{}, false, err
	}
	e, err := record.DecodeEntry(v)
	if err != nil {
		e = Entry{}
	}
	return e, true, closer.Close()
}

// findOrphanEntries finds index entries whose replica does not exist. It counts the entries first,
// and skips the lookups if the scan of the replicas has accounted for all of them.
func (c *treeCheck) findOrphanEntries() error {
	it, err := c.snap.NewIter(&pebble.IterOptions{LowerBound: record.IndexScope(c.id, 0), UpperBound: record.IndexScope(c.id, merkle.Positions)})
	if err != nil {
		return c.store.readError(Ref{}, "the index", err)
	}
	skip := len(record.IndexScope(c.id, 0))
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	for ok := n > c.indexed && it.First(); ok; ok = it.Next() {
		ref := Ref{Partition: c.id.Partition, Keyspace: c.id.Keyspace, Key: bytes.Clone(it.Key()[skip:])}
		key, err := ref.Encode()
		if err != nil {
			return errors.Join(err, it.Close())
		}
		_, closer, err := c.snap.Get(key)
		switch {
		case errors.Is(err, pebble.ErrNotFound):
			c.Stray++
			c.wrong = append(c.wrong, ref.Key)
		case err == nil:
			err = closer.Close()
		}
		if err != nil && !errors.Is(err, pebble.ErrNotFound) {
			return errors.Join(c.store.readError(ref, "", err), it.Close())
		}
	}
	return it.Close()
}

// repair corrects the entries and digests that were wrong.
func (c *treeCheck) repair(t *tree, base *merkle.Tree) error {
	c.Entries = len(c.wrong) - c.Stray
	for _, ref := range c.Damaged {
		if err := c.store.indexPlaceholder(ref); err != nil {
			return err
		}
	}
	for _, key := range c.wrong {
		if err := c.store.reindex(Ref{Partition: c.id.Partition, Keyspace: c.id.Keyspace, Key: key}); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.removed {
		return nil
	}
	b := c.store.db.NewBatch()
	repaired := t.mu.Tree
	for i := range merkle.Branches {
		if c.computed.Branch(i) == base.Branch(i) {
			continue
		}
		c.Branches++
		// Keep the writes since the snapshot: replace only the snapshot's part of the digest.
		repaired.SetBranch(i, t.mu.Branch(i).Sub(base.Branch(i)).Add(c.computed.Branch(i)))
		if err := setBranch(b, c.id, i, repaired.Branch(i)); err != nil {
			return err
		}
	}
	if c.Branches > 0 {
		if err := c.store.writeBackLocked(t); err != nil {
			return err
		}
		if err := c.store.commit(b); err != nil {
			return err
		}
	}
	if len(c.wrong) > 0 {
		// Both come from the index. CountKeys restores them.
		t.mu.counter.reset(KeyCounts{}, false)
		c.store.summaries.clear(t)
	}
	t.mu.Tree = repaired
	t.mu.sound = true
	t.publish()
	return nil
}

// reindex recomputes the index and list entries of a replica. It leaves the digests unchanged.
func (s *Store) reindex(ref Ref) error {
	key, err := ref.Encode()
	if err != nil {
		return err
	}
	st := s.stripe(key)
	st.Lock()
	defer st.Unlock()
	if s.findDirty(ref) != nil {
		if err := s.writeBack(ref.Tree()); err != nil {
			return err
		}
	}
	raw, err := s.value(key)
	if err != nil {
		return s.readError(ref, "", err)
	}
	// Treating the old record as damaged makes newDirtyRecord rewrite all its entries.
	c := change{ref: ref, key: key, to: noRecord(), damaged: true}
	if raw != nil {
		r, err := record.Decode(key, raw)
		if err != nil {
			return nil // keep the entry, which has the hash of the intact record
		}
		c.replaceWith(raw, r, r.Object.Hash())
		s.cache.Remove(key) // it has the same hash as the index entry if that came with a Successor
	}
	defer s.expiry.noteEntry(ref, c.to.deadlines)
	d := s.newDirtyRecord(&c)
	b := s.db.NewBatch()
	defer s.stamps.end(s.stamps.begin(ref.Tree(), d, c.to.hash))
	if err := errors.Join(d.writeEntry(b), d.writeLists(b, ref.Tree())); err != nil {
		return fmt.Errorf("store: writing the index of %s: %w", ref, err)
	}
	return s.commit(b)
}

// TreesChecked records durably that CheckTree has succeeded for all trees. upTo is the result of
// TreesInDoubt from before the checks.
func (s *Store) TreesChecked(upTo uint64) error {
	for _, id := range s.trees.all() {
		if _, sound := s.TreeRoot(id); !sound {
			return fmt.Errorf("store: the tree of partition %d, keyspace %016x was not checked", id.Partition, id.Keyspace)
		}
	}
	if err := s.PutMeta(metaTrees, []byte{treesV1}); err != nil {
		return err
	}
	s.verifyRequests.Dismiss(upTo)
	return nil
}

// keys is the number of replicas.
func (s *Store) keys() (n uint64) {
	for _, id := range s.trees.all() {
		root, _ := s.TreeRoot(id)
		n += root.Count
	}
	return n
}
