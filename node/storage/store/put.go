package store

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
	"dynamo/node/storage/store/internal/recordcache"
)

// encodedRecord is a record as it is stored, with the properties that the index needs.
type encodedRecord struct {
	// raw is nil if there is no record, or if it is replaced unread.
	raw []byte
	// unreadBytes is the length of a record that is replaced unread; see Mutation.Replaces.
	unreadBytes int
	hash        causal.Hash
	flags       record.EntryFlags
	deadlines   causal.Deadlines
}

func (r encodedRecord) size() int { return len(r.raw) + r.unreadBytes }

// noRecord returns the encodedRecord of an absent key.
func noRecord() encodedRecord { return encodedRecord{flags: EntryDeleted} }

// newEncodedRecord returns the encodedRecord for raw, which holds the object o with the given hash.
func newEncodedRecord(raw []byte, o causal.Object, hash causal.Hash) encodedRecord {
	return encodedRecord{raw: raw, hash: hash, flags: record.FlagsOf(o), deadlines: o.Deadlines()}
}

// change is the replacement of one record.
type change struct {
	ref      Ref
	key      []byte
	from, to encodedRecord
	// parts estimates the memory of the new object; see recordcache.PartsOf.
	parts int
	// object is the new object, and own the actor of its record.
	object causal.Object
	own    causal.Actor
	// evicted and packed are the versions and the entries to append to the version log.
	evicted  []causal.Version
	packed   []causal.PackedEntry
	receipts []causal.Receipt
	// ahead describes the past versions of object that are in the log after this change.
	ahead *recordcache.LoggedAhead
	// missed are the dots to add to the replica's gap.
	missed causal.Dots
	// damaged means that the old record cannot be decoded. from.flags is then unknown, and from.hash
	// is zero unless the caller knows it. badBlock means that the old record is in a corrupt block,
	// so that pebble cannot even read its bytes.
	damaged, badBlock bool
	// succession is that of a Successor. For any other change of a replica, putReplica computes it.
	succession record.Succession
}

// replaceWith sets the new record: raw, which holds r. hash is that of its object.
func (c *change) replaceWith(raw []byte, r Record, hash causal.Hash) {
	c.to = newEncodedRecord(raw, r.Object, hash)
	c.parts = recordcache.PartsOf(r.Object)
	c.object, c.own = r.Object, r.Own
}

// cacheEntry returns the entry for the new record, which is zero if there is nothing to cache.
func (c *change) cacheEntry() recordcache.Entry {
	if c.to.raw == nil || record.IsPlaceholder(c.to.raw) {
		return recordcache.Entry{}
	}
	e := recordcache.NewEntry(c.to.raw, c.to.hash, c.parts)
	// The written object has the index of its past. A later request would have to parse all versions for it.
	if c.object.HasPast() {
		e.Decoded.Ahead = c.ahead
		if r, ok := record.DecodeWritten(c.to.raw, c.object); ok {
			e.Decoded.Set(r)
		}
	}
	return e
}

// put commits a change together with everything that depends on the record. The caller holds the
// key's stripe.
func (s *Store) put(c *change) error {
	defer s.checkBacklog()
	b, logged, err := s.batchHistory(c)
	if err != nil {
		return err
	}
	receipts := s.receipts.Encode(c.ref, c.receipts)
	unchanged := !c.damaged && c.from.unreadBytes == 0 && bytes.Equal(c.from.raw, c.to.raw)
	makesDirtyRecord := !unchanged && c.ref.HintFor == ""
	if len(receipts) > 0 && !makesDirtyRecord {
		// These receipts go to the database at once. One of them may overtake a dirty receipt of the same
		// request, but either will do.
		if b == nil {
			b = s.db.NewBatch()
		}
		if err := engine.WriteEntries(b, receipts); err != nil {
			return fmt.Errorf("store: writing a receipt of %s: %w", c.ref, err)
		}
	}
	b, isNewGap, err := s.batchGap(b, c)
	if err != nil {
		return err
	}
	var seq uint64
	counter := &s.counts.updates
	switch {
	case unchanged:
		counter = &s.counts.unchanged
		if b != nil {
			seq, err = s.commitParts(b, nil, logged)
		}
	case c.ref.HintFor != "":
		seq, err = s.putHint(c, b, logged)
	default:
		seq, err = s.putReplica(c, receipts, b, logged)
	}
	if err != nil {
		return err
	}
	s.receipts.AddToFilters(receipts)
	if counter == &s.counts.updates {
		s.space.replaced(c)
		s.history.countWrite(logged, receipts)
	}
	if !c.missed.Empty() {
		s.gaps.widened(c.ref.Tree(), isNewGap)
	}
	st := s.stripe(c.key)
	st.last = max(st.last, seq)
	counter.Add(1)
	return nil
}

// putHint adds a hint and its queue entry to b, which may be nil, and commits it.
func (s *Store) putHint(c *change, b *pebble.Batch, logged []record.AgeRecord) (uint64, error) {
	if b == nil {
		b = s.db.NewBatch()
	}
	err := errors.Join(setOrDelete(b, c.key, c.to.raw, c.badBlock), s.hints.Batch(b, c.ref, c.key, c.from.raw, c.to.raw))
	if err != nil {
		return 0, fmt.Errorf("store: writing %s: %w", c.ref, err)
	}
	seq, err := s.commitParts(b, nil, logged)
	if err == nil {
		s.hints.Changed(c.ref, c.key, c.from.raw, c.to.raw)
	}
	return seq, err
}

// putReplica commits a replica with its index entry, list entries, branch digest and receipts, and updates
// the tree and the cache. history has the entries for the version log, or is nil.
func (s *Store) putReplica(c *change, receipts []engine.Entry, history *pebble.Batch, logged []record.AgeRecord) (seq uint64, err error) {
	if c.damaged && c.from.hash == (causal.Hash{}) {
		if c.from.hash, err = s.indexedHash(c.ref); err != nil {
			return 0, err
		}
	}
	d, b := s.newDirtyRecord(c), s.db.NewBatch()
	defer s.stamps.end(s.stamps.begin(c.ref.Tree(), d, c.to.hash))
	treeChange := c.treeChange()
	asDelta := s.newRecordDelta(c, d)
	if asDelta == nil {
		err = d.writeRecord(b)
	}
	err = errors.Join(err, d.writeEntry(b), d.writeLists(b, c.ref.Tree()), engine.WriteEntries(b, receipts))
	cached := c.cacheEntry()
	summarized := s.summaries.summarize(c.ref.Key, c.to, c.object, c.own)

	t := s.trees.lock(c.ref.Tree())
	defer t.mu.Unlock()
	branch := d.position.Branch()
	digest := t.mu.Branch(branch).Add(treeChange)
	if err = errors.Join(err, setBranch(b, t.id, branch, digest)); err != nil {
		return 0, fmt.Errorf("store: writing %s: %w", c.ref, err)
	}
	if seq, err = s.commitWithDelta(history, b, asDelta, logged); err != nil {
		return 0, err
	}
	d.seq = seq
	t.mu.SetBranch(branch, digest)
	t.mu.changed[branch] = true
	t.countChange(c)

	// The cache changes under the tree's lock, because dropTrees clears it under that lock.
	s.cache.Begin(c.key)
	s.addDirty(t, d, summarized)
	s.cache.Set(c.key, cached)
	s.addDirtyReceipts(t, receipts) // last, so that a reader that finds a receipt also finds its version
	t.publish()
	s.expiry.noteEntry(c.ref, c.to.deadlines)
	if c.badBlock {
		// Write back now. A later write would replace d, and lose the range deletion that hides the
		// bad block.
		return seq, s.writeBackLocked(t)
	}
	return seq, nil
}

// newDirtyRecord derives the database entries of a replica from a change. This is the only place
// where index entries are created.
func (s *Store) newDirtyRecord(c *change) *dirtyRecord {
	d := &dirtyRecord{key: c.key, raw: c.to.raw, position: merkle.PositionOf(c.ref.Key), flags: c.to.flags, badBlock: c.badBlock}
	d.indexChanged = c.from.hash != c.to.hash || c.damaged
	if d.indexChanged && d.raw != nil {
		d.entry = record.AppendEntry(make([]byte, 0, record.MaxEntryBytes), c.to.hash, s.clock.Now(), c.to.flags, c.to.deadlines)
	}
	for _, l := range record.Lists() {
		if c.damaged || c.from.flags.InList(l) != c.to.flags.InList(l) {
			d.changedLists |= 1 << l
		}
	}
	return d
}

// indexedHash returns the hash that the tree includes for a damaged replica, or zero.
func (s *Store) indexedHash(ref Ref) (causal.Hash, error) {
	e, _, err := s.Entry(ref)
	if errors.Is(err, ErrCorrupt) {
		s.verifyRequests.Raise() // the digest will be wrong until CheckTree has run
		return causal.Hash{}, nil
	}
	return e.Hash, err
}

// setOrDelete sets key to value, or deletes it if value is nil. If the old value is in a corrupt
// block, it uses a range deletion: pebble still reads the older versions below a point tombstone, but
// skips those below a range tombstone.
func setOrDelete(b *pebble.Batch, key, value []byte, badBlock bool) error {
	switch {
	case value != nil:
		return b.Set(key, value, nil)
	case badBlock:
		return b.DeleteRange(key, append(bytes.Clone(key), 0), nil)
	}
	return b.Delete(key, nil)
}
