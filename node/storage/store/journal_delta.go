package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/internal/delta"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/journal"
)

// The journal logs a large replica whole the first time in each segment, and afterwards as a delta from its
// dirty record. PostgreSQL does the same with pages. An entry is either a pebble batch, or:
//
//	entry := 8 bytes 0xff  bytes database key  bytes delta  batch without the record
//	bytes := uvarint length, then that many bytes
//
// Invariants:
//   - The source of a delta is the record of the key's previous entry, which is in the same segment. A
//     replay starts at the beginning of a segment, so it has just applied that record itself. It does not
//     depend on the tables, which may be older or newer.
//   - Every other change of a replica removes its dirty record first (dirty.go), so the next entry is whole.
//   - A delta counts toward the journal's limits with the size of its record, so a replay has no more work
//     than with whole records.
//   - A delta that does not apply makes the journal corrupt. It never gives another record.
//
// For example, k is written four times, and a checkpoint begins after the second write:
//
//	segment 1:  k1 (whole)  k2 (from k1)     segment 2:  k3 (whole)  k4 (from k3)
//
// k3 is whole even if k2 is still dirty, because the checkpoint is about to delete segment 1.

// deltaEntryTag takes the place of the batch's sequence number, which is zero in the journal.
const deltaEntryTag = "\xff\xff\xff\xff\xff\xff\xff\xff"

// minDeltaRecordBytes is the size from which any record is logged as a delta. A sync writes a block
// of that size anyway.
const minDeltaRecordBytes = 4 << 10

// isWorthDelta reports whether to try a delta for the new record of a change. A smaller record qualifies
// if it has a past, because a write copies nearly all of that from the old record.
func (c *change) isWorthDelta() bool {
	if len(c.to.raw) >= minDeltaRecordBytes {
		return true
	}
	return c.object.HasPast() && c.object.ValueBytes() >= delta.MinBytes
}

// journalDeltas is the store's state for deltas in the journal.
type journalDeltas struct {
	// omittedBytes is the size of the records that were logged as deltas in the active segment.
	omittedBytes atomic.Int64
	// marked means that the directory has the deltaMarker. markMu is held while that is created.
	marked atomic.Bool
	markMu sync.Mutex
}

// recordDelta is a dirty record as a delta from the one that it replaces.
type recordDelta struct {
	ref            Ref
	source, target *dirtyRecord
	delta          []byte
}

// newRecordDelta returns nil if d has to be logged whole. The caller holds the key's stripe, but not the
// tree's lock, which other keys need meanwhile.
func (s *Store) newRecordDelta(c *change, d *dirtyRecord) *recordDelta {
	if !c.isWorthDelta() {
		return nil
	}
	source := s.findDirty(c.ref)
	if source == nil {
		return nil
	}
	difference, ok := delta.Append(nil, source.raw, d.raw)
	if !ok || s.markForJournalDeltas() != nil {
		return nil
	}
	return &recordDelta{c.ref, source, d, difference}
}

// markForJournalDeltas closes the directory to releases that would misread a delta.
func (s *Store) markForJournalDeltas() error {
	j := &s.journalDeltas
	if j.marked.Load() {
		return nil
	}
	j.markMu.Lock()
	defer j.markMu.Unlock()
	if j.marked.Load() {
		return nil
	}
	dir := dbDir(s.fs, s.dir)
	if err := createMarker(s.fs, dir, deltaMarker()); err != nil {
		return err
	}
	if err := disk.SyncDir(s.fs, dir); err != nil {
		return err
	}
	j.marked.Store(true)
	return nil
}

// appendEntry appends a batch to the journal. If record is not nil, the batch lacks that record, and the
// caller holds the lock of its tree.
func (s *Store) appendEntry(b *pebble.Batch, record *recordDelta) uint64 {
	if record == nil {
		return s.journal.Append(b.Repr())
	}
	// A write-back since newRecordDelta may have been followed by another change of the key.
	if s.findDirty(record.ref) == record.source {
		if seq, ok := record.appendTo(s.journal, b); ok {
			s.journalDeltas.omittedBytes.Add(int64(len(record.target.raw)))
			return seq
		}
	}
	_ = record.target.writeRecord(b) // fails only for an indexed batch
	return s.journal.Append(b.Repr())
}

// appendTo appends the entry that consists of r and b, unless the source is in another segment.
func (r *recordDelta) appendTo(j *journal.Journal, b *pebble.Batch) (seq uint64, ok bool) {
	keyLength := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32), uint64(len(r.target.key)))
	deltaLength := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32), uint64(len(r.delta)))
	return j.AppendInSegmentOf(r.source.seq, []byte(deltaEntryTag), keyLength, r.target.key, deltaLength, r.delta, b.Repr())
}

var errDeltaEntry = fmt.Errorf("%w: invalid entry with a delta", journal.ErrCorrupt)

// decodeDeltaEntry splits an entry that follows the deltaEntryTag. It is safe for arbitrary input.
func decodeDeltaEntry(entry []byte) (key, difference, batch []byte, err error) {
	var fields [2][]byte
	for i := range fields {
		length, n := binary.Uvarint(entry)
		if n <= 0 || length > uint64(len(entry)-n) {
			return nil, nil, nil, errDeltaEntry
		}
		fields[i], entry = entry[n:][:length], entry[n:][length:]
	}
	return fields[0], fields[1], entry, nil
}

// loadEntry sets an empty batch to the changes of a journal entry. The database must have all earlier
// entries.
func (s *Store) loadEntry(b *pebble.Batch, entry []byte) error {
	entry, hasDelta := bytes.CutPrefix(entry, []byte(deltaEntryTag))
	if !hasDelta {
		return b.SetRepr(bytes.Clone(entry))
	}
	key, difference, batch, err := decodeDeltaEntry(entry)
	if err != nil {
		return err
	}
	// Get stops at the newest version of the key. An iterator would also read older tables, which may be corrupt.
	source, closer, err := s.db.Get(key)
	if err != nil {
		return fmt.Errorf("reading the source of a delta in the journal: %w", err)
	}
	defer func() { _ = closer.Close() }() // only releases the value
	raw, err := delta.Apply(source, difference)
	if err != nil {
		return fmt.Errorf("%w: %w", journal.ErrCorrupt, err)
	}
	return errors.Join(b.SetRepr(bytes.Clone(batch)), b.Set(key, raw, nil))
}
