package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/ballast"
	"dynamo/node/storage/store/internal/journal"
	"dynamo/node/storage/store/internal/salvage"
)

// The files of a database vouch for each other. The MANIFEST lists the tables, the tables name the first
// segment of the journal, and the journal records how far it has been synced. A MANIFEST that has
// lost records therefore asks for a segment that was released, or for tables that a compaction has deleted.
//
// Pebble deletes the tables that it does not find in the MANIFEST, so these checks precede every
// writable open. They also precede disk.Boot, so that a refused start can be repeated with the same result.

// maxOptionsBytes bounds pebble's OPTIONS file, which has about 3 KiB.
const maxOptionsBytes = 1 << 20

// verifyDatabase checks that the files of the closed database belong together, and loads the position of
// the journal. Damage within tables is left to repairTables.
func (s *Store) verifyDatabase(o Options) error {
	db := dbDir(s.fs, s.dir)
	d, err := pebble.Peek(db, s.fs)
	if err != nil || !d.Exists {
		return err
	}
	manifest, err := verifyManifest(s.fs, d.ManifestFilename)
	if err != nil {
		return fmt.Errorf("%s: %w", d.ManifestFilename, err)
	}
	if err := verifyOptionsFile(s.pebbleOptions(o), s.fs, d.OptionsFilename); err != nil {
		return fmt.Errorf("%s has no data and can be removed, but is damaged: %w", d.OptionsFilename, err)
	}
	tables, err := salvage.Inspect(s.salvageOptions(o), metaPosition)
	if errors.Is(err, pebble.ErrDBNotPristine) {
		return fmt.Errorf("the file marker.%s.* is missing", formatMarker)
	} else if err != nil {
		return fmt.Errorf("reading %s and pebble's *.log files: %w", d.ManifestFilename, err)
	}
	s.missingTables = len(tables.Missing) > 0
	err = tables.MetadataErr
	if err == nil {
		s.checkpoints.position, err = decodePosition(tables.Metadata)
	}
	if err != nil {
		return fmt.Errorf("reading the position of the journal from the tables in %s: %w", d.ManifestFilename, err)
	}

	// The identity file is needed as evidence only if the other files are inconclusive.
	stop := disk.NoMark
	if manifest.Torn || s.checkpoints.position.First == 0 {
		if stop, err = disk.CompareMark(s.fs, s.dir, db); err != nil {
			return err
		}
	}
	if err := s.verifyTables(manifest, tables, stop); err != nil {
		return fmt.Errorf("%s %w", d.ManifestFilename, err)
	}
	if stop == disk.MarkMatchesWithoutJournal && s.checkpoints.position.First == 0 {
		return journal.IgnoreAll(s.journalOptions(s.fs))
	}
	if err := journal.Check(s.journalOptions(s.fs)); err != nil {
		return fmt.Errorf("with the tables in %s, %w", s.fs.PathBase(d.ManifestFilename), err)
	}
	return verifyLogsExist(s.fs, db, stop)
}

// checkNotLost returns an error if the directory has had a database, and has none now.
func (s *Store) checkNotLost() error {
	db := dbDir(s.fs, s.dir)
	if d, err := pebble.Peek(db, s.fs); err == nil && d.Exists {
		return nil
	}
	exists := func(name string) bool {
		_, err := s.fs.Stat(s.fs.PathJoin(s.dir, name))
		return err == nil
	}
	// The ballast is created after the database, and thus covers a crash of the first run.
	if !disk.HadDatabase(s.fs, s.dir) && (!exists(disk.IdentityName) || !exists(ballast.Name)) {
		return nil
	}
	return fmt.Errorf("store: the database in %s is missing, and no other node has its data; nothing was deleted: "+
		"copy it here, or remove %s to start with an empty one", db, s.fs.PathJoin(s.dir, disk.IdentityName))
}

// verifyManifest reads a MANIFEST and syncs it. A killed process may have left its last record in the
// page cache, and the store is about to delete files on the strength of that record.
func verifyManifest(fsys FS, path string) (m salvage.Manifest, err error) {
	f, err := fsys.Open(path)
	if err != nil {
		return m, err
	}
	if m, err = salvage.ReadManifest(f); err == nil {
		err = f.Sync()
	}
	return m, errors.Join(err, f.Close())
}

// verifyOptionsFile repeats a check of pebble.Open, whose error does not name the file.
func verifyOptionsFile(p *pebble.Options, fsys FS, path string) error {
	if path == "" {
		return nil
	}
	b, err := disk.ReadFile(fsys, path, maxOptionsBytes)
	if err != nil {
		return err
	}
	p.EnsureDefaults()
	return p.CheckCompatibility(fsys.PathDir(path), string(b))
}

// verifyTables looks for signs that the MANIFEST has lost its last records. The text of its error
// continues the name of the MANIFEST.
func (s *Store) verifyTables(m salvage.Manifest, t salvage.Inspection, stop disk.MarkState) error {
	// unlistedAfter reports whether the newest unlisted table was created after all of these.
	unlistedAfter := func(tables []salvage.TableNumber) bool {
		return len(t.Unlisted) > 0 && (len(tables) == 0 || slices.Max(t.Unlisted) > slices.Max(tables))
	}
	switch {
	case m.Torn && stop == disk.MarkDiffers:
		return fmt.Errorf("is damaged or truncated in record %d, although the node was shut down gracefully", m.Records+1)
	case m.Records == 1 && len(t.Listed) > 0:
		// Pebble starts to use a new MANIFEST after its second record, which has the sequence number.
		return errors.New("is damaged or truncated after its first record")
	case stop == disk.MarkDiffers && unlistedAfter(t.Listed):
		return fmt.Errorf("has changed since the node was shut down, and does not list %s", slices.Max(t.Unlisted))
	case len(t.Missing) == 0:
		return nil
	case m.Torn:
		return fmt.Errorf("is damaged or truncated in record %d, and lists %s, which is missing", m.Records+1, t.Missing[0])
	case unlistedAfter(t.Missing):
		// The unlisted table may have replaced the missing one, and a repair would delete it. That is
		// ruled out if the last run has missed the table itself.
		if _, err := s.fs.Stat(s.fs.PathJoin(dbDir(s.fs, s.dir), damageMarker)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("lists %s, which is missing, and not the newer %s", t.Missing[0], slices.Max(t.Unlisted))
		}
	}
	return nil
}

// verifyLogsExist detects a copy without *.log files of a database that release 0.3 had open. Its tables
// have no position and it may have no segment, but pebble always has a log.
func verifyLogsExist(fsys FS, db string, stop disk.MarkState) error {
	if _, err := fsys.Stat(fsys.PathJoin(db, journalMarker())); err != nil || stop != disk.NoMark {
		return nil //nolint:nilerr // without the marker there is no journal
	}
	names, err := fsys.List(db)
	if err == nil && !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".log") }) {
		return errors.New("the node was not shut down gracefully, and all *.log files are missing, including its journal")
	}
	return err
}
