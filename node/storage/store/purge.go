package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// A purge replaces a key's record, but the old bytes stay in the version log, the journal and the tables.
// So a replica that receives the markers of a purge, by any route, stores a note in its metadata. ErasePurged
// removes the bytes and then the note, so that a restart does not lose the work.

const (
	// metaPurge starts the name of a note, and hashes of the key and the new object follow. The value is
	// the purged dots and the database key of the record.
	metaPurge = "purge/"
	// maxPurgeNotes bounds the notes that one pass has in memory.
	maxPurgeNotes = 1024
)

// errSnapshotOpen postpones a pass, because compactions keep the values that a snapshot can see.
var errSnapshotOpen = errors.New("a database snapshot is open")

// purgeNote names the data that a purge has left on the disk.
type purgeNote struct {
	name string
	ref  Ref
	key  []byte
	dots causal.Dots
}

// notePurge stores a note if a mutation purges versions. The note precedes the record in the journal, and
// is therefore durable with it.
func (s *Store) notePurge(m *Mutation, before, after causal.Object) error {
	dots := after.PurgedSince(before)
	if dots.Empty() {
		return nil
	}
	keys := record.MetaKeys(fmt.Sprintf("%s%x/%x", metaPurge, causal.HashOf(m.key), m.Hash))
	raw := record.AppendBlob(nil, keys[0], append(causal.AppendDots(nil, causal.WithDocuments(dots)), m.key...))
	b := s.db.NewBatch()
	if err := errors.Join(b.Set(keys[0], raw, nil), b.Set(keys[1], raw, nil)); err != nil {
		return fmt.Errorf("store: recording a purge: %w", err)
	}
	defer s.purgeNoted.Store(true)
	return s.commit(b)
}

// ErasePurged removes the values of purged keys from the files of s, until ctx ends. Each pass runs through
// work, as in Store.TrimHistory.
func ErasePurged(ctx context.Context, s *Store, work func(pass func())) {
	s.purgeNoted.Store(true) // there may be notes from before the start
	for jobs.Pause(ctx, sweepInterval) {
		if !s.purgeNoted.Swap(false) {
			continue
		}
		var err error
		work(func() { err = purgeEraser{s}.run(ctx) })
		if ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) {
			return
		}
		if err != nil {
			s.purgeNoted.Store(true)
			s.log.Warn("failed to erase purged values; retrying", "dir", s.dir, "err", err)
		}
	}
}

// purgeEraser is one pass of ErasePurged.
type purgeEraser struct{ s *Store }

func (e purgeEraser) run(ctx context.Context) (err error) {
	s := e.s
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	defer s.failOnPanic(&err)
	notes, err := e.readNotes()
	if err != nil || len(notes) == 0 {
		return err
	}
	for _, note := range notes {
		// Wait for the mutation that has stored the note.
		s.unlockStripes(s.lockStripes([]int{stripeAt(note.key)}))
		if err := s.dropLog(note.ref.Keyspace, note.dots); err != nil {
			return err
		}
	}
	if err := s.releaseJournal(ctx); err != nil {
		return err
	}
	if s.db.Metrics().Snapshots.Count > 0 {
		return errSnapshotOpen
	}
	for _, note := range notes {
		if err := e.compact(ctx, note); err != nil {
			return err
		}
		keys := record.MetaKeys(note.name)
		if err := engine.DeleteKeys(storeEngine{s}, keys[:]); err != nil {
			return err
		}
	}
	s.purgeNoted.Store(true) // there may be more than maxPurgeNotes
	return nil
}

func (e purgeEraser) readNotes() (notes []purgeNote, err error) {
	prefix := record.MetaKeys(metaPurge)[0]
	err = e.s.each(prefix, record.Successor(prefix), func(it *pebble.Iterator) (bool, error) {
		note := purgeNote{name: string(it.Key()[1:])}
		value, _, err := e.s.Meta(note.name)
		if err == nil {
			note.dots, note.key, err = causal.DecodeDots(value)
		}
		if err == nil {
			note.ref, err = record.DecodeRef(note.key)
		}
		if err != nil {
			return false, fmt.Errorf("metadata %q: %w", note.name, err)
		}
		notes = append(notes, note)
		return len(notes) < maxPurgeNotes, nil
	})
	return notes, err
}

// compact rewrites the tables that have the key's record, its vote or its log entries.
func (e purgeEraser) compact(ctx context.Context, note purgeNote) error {
	span := func(first, last []byte) pebble.KeyRange {
		return pebble.KeyRange{Start: first, End: append(bytes.Clone(last), 0)}
	}
	vote := record.VoteKey(note.ref)
	spans := []pebble.KeyRange{span(note.key, note.key), span(vote, vote)}
	for _, r := range note.dots {
		first := record.AppendHistoryKey(nil, note.ref.Keyspace, causal.Dot{Actor: r.Actor, Counter: r.From})
		last := record.AppendHistoryKey(nil, note.ref.Keyspace, causal.Dot{Actor: r.Actor, Counter: r.To})
		spans = append(spans, span(first, last))
	}
	// A snapshot can have kept the value in one table with its replacement, and Compact rewrites a table only
	// if a newer one overlaps it. Deleting range keys makes such a table. The store has no range keys, so
	// this changes no data, and needs neither a lock nor the journal.
	for _, r := range spans {
		if err := e.s.db.RangeKeyDelete(r.Start, r.End, pebble.NoSync); err != nil {
			return fmt.Errorf("marking the %s for compaction: %w", note.ref, err)
		}
	}
	for _, r := range spans {
		if err := e.s.db.Compact(ctx, r.Start, r.End, false); err != nil {
			return fmt.Errorf("compacting the %s: %w", note.ref, err)
		}
	}
	return nil
}

func isPurgeMarker(logEntry []byte) bool {
	v, err := causal.DecodeLogEntry(logEntry)
	return err == nil && v.Purged()
}
