package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/salvage"
)

// Pebble can neither scan nor compact past a corrupt block. A store that finds one leaves a marker
// file and fails with ErrNeedsRepair. The next Open repairs the tables before it uses them: package salvage
// copies the readable entries, and stores a placeholder for each replica that is unreadable (placeholder.go).

const (
	// damageMarker is the name of the file in the database directory that requests a repair. It
	// contains the error message. Earlier releases write the same file, and refuse to open the
	// database.
	damageMarker = "UNUSABLE"
	// damagedDir keeps the damaged tables, below the data directory.
	damagedDir = "damaged"
	// maxReadFailures is the number of failed reads after which a file counts as damaged. A single
	// failure may come from memory or cabling.
	maxReadFailures = 2
)

// ErrNeedsRepair is wrapped by the failure of a store that has found a damaged table. The process
// must restart, because pebble may be unable to close.
var ErrNeedsRepair = errors.New("store: the database is damaged; the next start repairs it")

// damageTracker counts failed reads of corrupt files.
type damageTracker struct {
	sync.Mutex
	failures map[string]int
	// running is true from the end of Open until the store fails because of damage.
	running bool
	// early is the last failure while running was false. Open returns it instead of calling OnFatal.
	early error
	// retries counts the failures while running is false.
	retries int
}

// fileCorrupt is called for every failed read of a corrupt file.
func (s *Store) fileCorrupt(path string, cause error) {
	cause = fmt.Errorf("%s is corrupt: %w", path, cause)
	if !s.damage.add(path, cause) {
		return
	}
	text := strings.ReplaceAll(cause.Error(), "\n", "; ")
	if err := disk.ReplaceFile(s.fs, dbDir(s.fs, s.dir), damageMarker, []byte(text)); err != nil {
		// Without the marker, a restart would not repair anything.
		_ = s.fail(fmt.Errorf("%s; failed to schedule its repair: %w", text, err))
		return
	}
	_ = s.fail(fmt.Errorf("%w: %s", ErrNeedsRepair, text))
}

// add records a failure and reports whether the store must stop. It does so at most once.
func (d *damageTracker) add(path string, cause error) bool {
	d.Lock()
	defer d.Unlock()
	if !d.running {
		d.early = cause
		return false
	}
	d.failures[path]++
	d.running = d.failures[path] < maxReadFailures
	return !d.running
}

// retryDelay returns how long to wait after a failed read. Pebble's statistics job retries a corrupt
// table without a pause, which would spin and flood the log while the store opens or has failed.
func (d *damageTracker) retryDelay() time.Duration {
	// The first failures get no delay, because they may come from other readers, which hold locks and must not sleep.
	const freeRetries = 100
	d.Lock()
	defer d.Unlock()
	if d.running {
		return 0
	}
	d.retries++
	if d.retries <= freeRetries {
		return 0
	}
	return 100 * time.Millisecond
}

// finishOpen returns the corruption that was found while the store opened, if any.
func (d *damageTracker) finishOpen() error {
	d.Lock()
	defer d.Unlock()
	d.failures = make(map[string]int)
	d.running = d.early == nil
	return d.early
}

// MetaIncomplete names the metadata that is not empty after a repair has lost keys without leaving
// placeholders for them. The store's owner must fetch the keys again, and empty it.
const MetaIncomplete = "incomplete"

// repairTables repairs the closed database if it has the marker, or if a previous attempt to open it
// failed with openErr. In both cases the last shutdown was not recorded as clean, so the incarnation
// has already been raised and lost dots cannot be reused.
func (s *Store) repairTables(o Options, openErr error) error {
	db := dbDir(s.fs, s.dir)
	marker := s.fs.PathJoin(db, damageMarker)
	_, err := s.fs.Stat(marker)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	marked := err == nil
	if !marked && openErr == nil {
		return nil
	}
	s.log.Warn("checking all tables for damage", "dir", s.dir)
	if !marked && s.missingTables {
		// After a crash, the marker explains the tables that the repair has added.
		marked = disk.ReplaceFile(s.fs, db, damageMarker, []byte("a table is missing")) == nil
	}
	options := s.salvageOptions(o)
	options.Force = marked || pebble.IsCorruptionError(openErr)
	report, err := salvage.Repair(options)
	if err != nil {
		return &UnusableError{Dir: db, Err: fmt.Errorf("repair failed: %w", err)}
	}
	s.repaired = len(report.Tables)+report.Copied > 0
	if s.repaired {
		s.counts.corrupt.Add(1)
		s.log.Warn("repaired damaged tables", "dir", s.dir, "tables", report.Tables, "entries_copied", report.Copied,
			"keys_to_restore", report.Damaged, "unknown_keys_lost", report.Incomplete, "hints_lost", report.HintsLost)
	}
	if !marked {
		return nil
	}
	return errors.Join(s.fs.Remove(marker), disk.SyncDir(s.fs, db))
}

func (s *Store) salvageOptions(o Options) salvage.Options {
	return salvage.Options{
		Dir: dbDir(s.fs, s.dir), KeepDir: s.fs.PathJoin(s.dir, damagedDir), IndexMeta: []string{metaTrees, metaLists},
		IncompleteMeta: MetaIncomplete,
		Log:            func(batch []byte) error { return s.appendBeforeReplay(o, batch) },
		Pebble: func() *pebble.Options {
			o.FS = s.fs // no latency monitor
			p := s.pebbleOptions(o)
			p.FS = s.fs // ingestion needs a comparable value
			return p
		},
	}
}

// Repaired reports whether Open has repaired damaged tables.
func (s *Store) Repaired() bool { return s.repaired }
