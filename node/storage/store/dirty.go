package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
	"dynamo/node/storage/store/internal/receiptlog"
)

// A write of a replica goes to the journal and stays in memory as a dirty record. The dirty records of
// a tree are later written back to the database in one sorted batch. That is much cheaper than three
// random memtable insertions per write, and a key that is written many times is inserted once.
//
// Three rules keep this invisible:
//
//   - A lookup checks the dirty records first and the database second. A write-back fills the database
//     first and removes the dirty records second. So no lookup misses both.
//   - A scan of the database starts with a write-back, or merges the dirty records in.
//   - Any other change of a replica, its index entry or its branch starts with a write-back. The
//     database then gets the changes of each key in journal order, as it does during a replay.
//
// The receipts of a replica's writes stay in memory with it, and are written back in the same batch. Votes
// follow the same rules; see dirtyvotes.go.
//
// Example: a key is written three times. The journal has three entries, and memory one dirty record. The next
// checkpoint inserts only that record into pebble. After a crash before it, the replay applies all three entries
// in order, with the same result.

// dirtyRecord is the state of a replica that is newer than the database. It is immutable once it has
// been added to a tree.
type dirtyRecord struct {
	// key is the database key.
	key []byte
	// raw is the record and entry its index entry. Both are nil if the replica was removed.
	raw, entry []byte
	// indexChanged is false if the index entry in the database is still valid. entry is then unused.
	indexChanged bool
	position     merkle.Position
	flags        record.EntryFlags
	// changedLists has a bit for each record.List that the key may have entered or left.
	changedLists uint8
	badBlock     bool // see setOrDelete
	// seq is the sequence number of the record's entry in the journal.
	seq uint64
}

// dirtyOverheadBytes is about the memory of a dirty record, apart from its key and value.
const dirtyOverheadBytes = 200

func (d *dirtyRecord) userKey() []byte { return d.key[1+record.ScopeBytes:] }

// size estimates the memory of d, both now and in a memtable, which has up to three copies of the key.
func (d *dirtyRecord) size() int64 { return int64(3*len(d.key) + cap(d.raw) + dirtyOverheadBytes) }

func (d *dirtyRecord) writeRecord(b *pebble.Batch) error {
	return setOrDelete(b, d.key, d.raw, d.badBlock)
}

func (d *dirtyRecord) writeEntry(b *pebble.Batch) error {
	if !d.indexChanged {
		return nil
	}
	var buf [128]byte
	return setOrDelete(b, record.AppendIndexKey(buf[:0], d.key, d.position), d.entry, d.badBlock)
}

func (d *dirtyRecord) writeLists(b *pebble.Batch, id TreeID) (err error) {
	for _, l := range record.Lists() {
		switch {
		case d.changedLists&(1<<l) == 0:
		case d.flags.InList(l):
			err = errors.Join(err, b.Set(record.ListKey(id.Keyspace, l, d.userKey()), nil, nil))
		default:
			err = errors.Join(err, b.Delete(record.ListKey(id.Keyspace, l, d.userKey()), nil))
		}
	}
	return err
}

// compareInIndex orders d relative to the index entry of a key.
func (d *dirtyRecord) compareInIndex(position merkle.Position, userKey []byte) int {
	if d.position != position {
		return cmp.Compare(d.position, position)
	}
	return bytes.Compare(d.userKey(), userKey)
}

func sortByIndex(records []*dirtyRecord) {
	slices.SortFunc(records, func(a, b *dirtyRecord) int { return a.compareInIndex(b.position, b.userKey()) })
}

// addDirty makes d and its summary visible. It takes over the pending changes of the record that it replaces. The
// caller holds t.mu.
func (s *Store) addDirty(t *tree, d *dirtyRecord, m summary) {
	t.view.Lock()
	defer t.view.Unlock()
	s.summaries.set(&t.view.summaries, s.summaries.hashOfKey(d.userKey()), m)
	growth := d.size()
	if old := t.view.dirty[string(d.userKey())]; old != nil {
		growth -= old.size()
		d.changedLists |= old.changedLists
		if !d.indexChanged {
			d.indexChanged, d.entry = old.indexChanged, old.entry
		}
	} else {
		s.dirtyRecords.Add(1)
	}
	if t.view.dirty == nil {
		t.view.dirty = make(map[string]*dirtyRecord, t.view.dirtyCapacity)
	}
	t.view.dirty[string(d.userKey())] = d
	t.view.changedLists |= d.changedLists
	s.dirtyBytes.Add(growth)
}

// addDirtyReceipts makes the receipts of a dirty record visible. The caller has held t.mu since it added that
// record.
func (s *Store) addDirtyReceipts(t *tree, receipts []engine.Entry) {
	for _, e := range receipts {
		t.view.Lock()
		s.dirtyBytes.Add(t.view.receipts.Add(e))
		t.view.Unlock()
	}
}

// dirtyBytes estimates the memory of the dirty records and receipts. The caller holds t.mu.
func (t *tree) dirtyBytes() int64 {
	size := t.view.receipts.Size()
	for _, d := range t.view.dirty {
		size += d.size()
	}
	return size
}

// clearDirty forgets the dirty records and receipts of a tree. The caller holds t.mu.
func (s *Store) clearDirty(t *tree) {
	s.dirtyBytes.Add(-t.dirtyBytes())
	s.dirtyRecords.Add(-int64(len(t.view.dirty)))
	t.view.Lock()
	defer t.view.Unlock()
	t.view.dirtyCapacity = len(t.view.dirty)
	t.view.dirty, t.view.changedLists = nil, 0
	t.view.receipts = receiptlog.Dirty{}
}

// findDirty returns nil if the database is up to date for ref.
func (s *Store) findDirty(ref Ref) *dirtyRecord {
	t := s.trees.get(ref.Tree())
	if t == nil || ref.HintFor != "" {
		return nil
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.dirty[string(ref.Key)]
}

// findDirtyReceipt returns the value of a receipt that the database may not have yet, or nil.
func (s *Store) findDirtyReceipt(id TreeID, key []byte) []byte {
	t := s.trees.get(id)
	if t == nil {
		return nil
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.receipts.Find(key)
}

// dirtyReceiptKeys returns the database keys of a tree's receipts that the database may not have yet.
func (s *Store) dirtyReceiptKeys(id TreeID) []string {
	t := s.trees.get(id)
	if t == nil {
		return nil
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.receipts.Keys()
}

// dirtyEntries returns the dirty records that change the index within the range of a call of Entries,
// in index order.
func (s *Store) dirtyEntries(id TreeID, from, to merkle.Position, after []byte) (records []*dirtyRecord) {
	t := s.trees.get(id)
	if t == nil {
		return nil
	}
	if after != nil {
		from = merkle.PositionOf(after)
	}
	t.view.Lock()
	for _, d := range t.view.dirty {
		if d.indexChanged && from <= d.position && d.position < to && (after == nil || d.compareInIndex(from, after) > 0) {
			records = append(records, d)
		}
	}
	t.view.Unlock()
	sortByIndex(records)
	return records
}

// writeBack moves the dirty records of some trees to the database. The caller must keep the store
// open; see enter.
func (s *Store) writeBack(ids ...TreeID) error {
	for _, id := range ids {
		if t := s.trees.get(id); t != nil {
			t.mu.Lock()
			err := s.writeBackLocked(t)
			t.mu.Unlock()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writeBackAll brings the whole database up to date. The caller must keep the store open.
func (s *Store) writeBackAll() error {
	if err := s.writeBack(s.Trees()...); err != nil {
		return err
	}
	return s.writeBackVotes()
}

// writeBackReceipts writes back those of the trees that have dirty receipts.
func (s *Store) writeBackReceipts(ids ...TreeID) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	for _, id := range ids {
		t := s.trees.get(id)
		if t == nil {
			continue
		}
		// Lock mu and not view, to wait for a write that has added its record but not its receipts yet.
		t.mu.Lock()
		var err error
		if t.view.receipts.Len() > 0 {
			err = s.writeBackLocked(t)
		}
		t.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// writeBackList brings a key list of a keyspace up to date.
func (s *Store) writeBackList(keyspace uint64, l record.List) error {
	var outdated []TreeID
	for _, t := range s.trees.ofKeyspace(keyspace) {
		t.view.Lock()
		if t.view.changedLists&(1<<l) != 0 {
			outdated = append(outdated, t.id)
		}
		t.view.Unlock()
	}
	return s.writeBack(outdated...)
}

// writeBackLocked is like writeBack, but for a caller that holds t.mu. It uses a single batch, so
// replicas, index, lists, branches and receipts in the database always agree with each other.
func (s *Store) writeBackLocked(t *tree) (err error) {
	if len(t.view.dirty) == 0 {
		return nil
	}
	records := slices.AppendSeq(make([]*dirtyRecord, 0, len(t.view.dirty)), maps.Values(t.view.dirty))
	b := s.db.NewBatchWithSize(int(t.dirtyBytes()))
	slices.SortFunc(records, func(x, y *dirtyRecord) int { return bytes.Compare(x.key, y.key) })
	for _, d := range records {
		err = errors.Join(err, d.writeRecord(b))
	}
	for _, d := range records {
		err = errors.Join(err, d.writeLists(b, t.id))
	}
	sortByIndex(records)
	var branches [merkle.Branches]bool
	for _, d := range records {
		branches[d.position.Branch()] = true
		err = errors.Join(err, d.writeEntry(b))
	}
	for branch, changed := range branches {
		if changed {
			err = errors.Join(err, setBranch(b, t.id, branch, t.mu.Branch(branch)))
		}
	}
	err = errors.Join(err, t.view.receipts.Write(b))
	if err != nil {
		return fmt.Errorf("store: writing back partition %d: %w", t.id.Partition, err)
	}
	if err := s.applyLogged(b); err != nil {
		return err
	}
	s.clearDirty(t)
	return nil
}
