package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/engine"
	"dynamo/node/storage/store/internal/journal"
)

// journalFormat is a made-up pebble format version. While the journal may have changes, other
// programs see this version and refuse to open the database; see journalMarker.
const journalFormat = 1000 + journal.Version

// deltaJournalFormat is the made-up version of deltaMarker.
const deltaJournalFormat = journalFormat + 100

// journalMarker returns the name of an empty file that overrides pebble's own format marker. Earlier
// releases and pebble's tools would ignore the journal and lose its writes. With this file they refuse
// the database as too new. The identity file cannot do that job: restoring a snapshot removes it.
func journalMarker() string { return fmt.Sprintf("marker.%s.999999.%d", formatMarker, journalFormat) }

// deltaMarker is like journalMarker, for a journal that may have deltas. Release 0.4 hides only the
// journalMarker, so it refuses such a database before it replays anything.
func deltaMarker() string {
	return fmt.Sprintf("marker.%s.999999.%d", formatMarker, deltaJournalFormat)
}

func createMarker(fs FS, dir, name string) error {
	// Do not use Create: it removes an existing file first, and a crash could then leave a journal
	// without its marker.
	marker, err := fs.OpenReadWrite(fs.PathJoin(dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(marker.Sync(), marker.Close())
}

// hideMarkerFS hides both markers from this process's pebble, so that it can open the database.
// The marker of a different journal version stays visible, so such a database is refused.
type hideMarkerFS struct{ FS }

func (f hideMarkerFS) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	hidden := []string{journalMarker(), deltaMarker()}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(hidden, name) }), err
}

func (f hideMarkerFS) Unwrap() FS { return f.FS }

// openJournal creates the marker and opens the journal, which syncs the directory.
func (s *Store) openJournal(fs FS, o Options, replay func(entry []byte) error) (*journal.Journal, error) {
	var salt [8]byte
	if _, err := io.ReadFull(o.Rand, salt[:]); err != nil {
		return nil, fmt.Errorf("generating the salt of the journal: %w", err)
	}
	if err := createMarker(fs, dbDir(fs, s.dir), journalMarker()); err != nil {
		return nil, err
	}
	options := s.journalOptions(fs)
	options.Salt, options.SyncInterval = binary.BigEndian.Uint64(salt[:]), o.SyncInterval
	return journal.Open(options, replay)
}

// journalOptions returns the options that suffice to read the journal.
func (s *Store) journalOptions(fs FS) journal.Options {
	return journal.Options{
		FS: fs, Dir: dbDir(fs, s.dir), Logger: s.log, Start: s.checkpoints.position, Preamble: journalPreamble,
		Watch: &s.watch.syncs, OnError: s.fail,
	}
}

// replayJournal opens the journal and applies its entries. The tables may already include some of
// them. That does no harm, because entries only set and delete keys, and the last one wins. It ends
// with a checkpoint if there were entries, or if the tables have no position yet.
func (s *Store) replayJournal(fs FS, o Options) (err error) {
	start, entries := s.now(), 0
	s.journal, err = s.openJournal(fs, o, func(entry []byte) error {
		entries++
		b := s.db.NewBatch()
		defer engine.CloseBatch(b)
		if err := s.loadEntry(b, entry); err != nil {
			return err
		}
		return s.db.Apply(b, pebble.NoSync)
	})
	if err != nil {
		return err
	}
	// The caller of fail may hold locks, so the waiters are notified on another goroutine.
	context.AfterFunc(s.failed.ctx, func() { s.journal.Abort(s.failure()) })
	if entries > 0 {
		s.log.Info("replayed the journal", "dir", s.dir, "entries", entries, "took", s.now().Sub(start))
	} else if s.checkpoints.position.First > 0 {
		return nil
	}
	return s.tryCheckpoint()
}

// appendBeforeReplay durably adds an entry to a journal that is not open yet.
func (s *Store) appendBeforeReplay(o Options, entry []byte) error {
	j, err := s.openJournal(s.fs, o, func([]byte) error { return nil })
	if err != nil {
		return err
	}
	j.Append(entry)
	return j.Close()
}

// closeJournal syncs and closes the journal. If it has no changes, the markers are removed.
func (s *Store) closeJournal() error {
	if s.journal == nil {
		return nil
	}
	if err := s.journal.Close(); err != nil || s.journal.Stats().EntryBytes > 0 {
		return err
	}
	dir := dbDir(s.fs, s.dir)
	if err := s.fs.Remove(s.fs.PathJoin(dir, deltaMarker())); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return errors.Join(s.fs.Remove(s.fs.PathJoin(dir, journalMarker())), disk.SyncDir(s.fs, dir))
}
