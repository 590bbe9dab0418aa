package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/base/concurrent"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/background"
	"dynamo/node/storage/store/internal/receiptlog"
	"dynamo/node/storage/store/internal/tablefs"
)

// FS is the file system below a store: the disk, or memory in a simulation.
type FS = disk.FS

// Options configure a Store. Optional fields take their default if zero.
type Options struct {
	// Dir is the data directory. It is created if it is missing.
	Dir string
	// FS is the file system. If it is nil, the operating system's is used.
	FS FS
	// Logger receives log messages. If it is nil, they are discarded.
	Logger *slog.Logger
	// Rand generates UUIDs and journal tags. It is required and must not repeat: two disks with the
	// same UUID would create the same dots.
	Rand io.Reader
	// Now is the wall clock, from which Store.Clock is derived. It is required.
	Now func() time.Time
	// HintMaxBytes limits the size of all hints, including keys; 0 is no limit. See ErrHintsFull.
	HintMaxBytes int64
	// HistoryBytes bounds the version log; the default is a quarter of the disk.
	HistoryBytes int64
	// HistoryAge is how long entries stay in the version log; 0 is no limit. See TrimHistory.
	HistoryAge time.Duration
	// MinReceiptAge is how long receipts are kept at least, by default 10 minutes.
	MinReceiptAge time.Duration
	// MemberAbsent, if set, reports whether a member of the cluster is unreachable. That time does not count toward
	// the HistoryAge of the version log. Only TrimHistory calls it.
	MemberAbsent func() bool
	// BeforeReceiptLoss, if set, is called before the receipts of some keyspaces are removed for lack of space. age is
	// that of the newest one. After an error they stay. Only TrimHistory calls it.
	BeforeReceiptLoss func(keyspaces []uint64, age time.Duration) error
	// CacheBytes is the size of the block cache, by default 64 MiB.
	CacheBytes int64
	// Files limits the open tables, by default to 1000. A low limit slows reads of a large database.
	Files int
	// HotBytes is the size of the record cache, by default 64 MiB. See also Store.ResizeCache.
	HotBytes int64
	// SummaryBytes limits the summaries of replicas; see summary.go. The default is 64 MiB.
	SummaryBytes int64
	// ExpiryBytes limits the deadlines that are kept in memory; see expiry.go. Too small: sweeps read more of the
	// index. The default is 64 MiB.
	ExpiryBytes int64
	// ChangeBufferBytes limits the buffers of the change log. Too small: watches scan the index. The default is 64 MiB.
	ChangeBufferBytes int64
	// VerifySummaries compares each use of a summary with the record, and fails the store with ErrStaleSummary if
	// they differ. It is for tests, because it makes every lookup that summaries save.
	VerifySummaries bool
	// MemTableBytes is the size of a memtable, by default 32 MiB. The limits on dirty records and, up to
	// that default, on the journal are proportional to it. A smaller size means more checkpoints and compactions.
	MemTableBytes int
	// SyncInterval is how long a Buffered write may wait before it is synced, by default 100 ms.
	SyncInterval time.Duration
	// OnFatal is called once if a write or sync fails. The process must then exit, because its
	// memory may hold writes that the disk lost. It runs on any goroutine with locks held, so it
	// must not wait for other operations of the store. It may call Close.
	OnFatal func(error)
	// OnCorrupt, if set, is called whenever a replica or hint turns out to be unreadable. It runs
	// with locks held and must not block.
	OnCorrupt func(Ref)
	// Space sets when the disk counts as full. The zero value disables the check.
	Space SpaceLimits
	// OnlyCopy means that no other node can refill the store. Unless SetAside is set, Open then fails if
	// the directory has lost its database.
	OnlyCopy bool
	// SetAside, if set, makes Open move an unusable database to this name within Dir, and start with
	// an empty database and a new identity. If it is empty, Open returns ErrUnusable instead.
	SetAside string
}

// UnusableError means that the database in Dir cannot be opened. Nothing was deleted.
type UnusableError struct {
	Dir string
	Err error
}

// Error implements error. The message tells the operator how to recover.
func (e *UnusableError) Error() string {
	return fmt.Sprintf("store: the database in %s cannot be used: %s; nothing was deleted: if this is a copy, "+
		"copy the stopped node again into an empty directory; otherwise move that directory aside to start with "+
		"an empty one, which takes a new identity and gets only the keys that other replicas have",
		e.Dir, strings.ReplaceAll(e.Err.Error(), "\n", "; "))
}

// Unwrap returns ErrUnusable and the cause.
func (e *UnusableError) Unwrap() []error { return []error{ErrUnusable, e.Err} }

func dbDir(fs FS, dir string) string { return fs.PathJoin(dir, "db") }

// Open opens or creates a data directory, replays its journal and determines its Identity. Callers
// may check for ErrLocked, ErrUnusable and *disk.FormatError.
func Open(o Options) (*Store, error) {
	if o.Dir == "" || o.Rand == nil || o.Now == nil {
		return nil, errors.New("store: Options.Dir, Options.Rand and Options.Now are required")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.CacheBytes <= 0 {
		o.CacheBytes = 64 << 20
	}
	if o.Files <= 0 {
		o.Files = 1000
	}
	if o.HotBytes <= 0 {
		o.HotBytes = 64 << 20
	}
	if o.SummaryBytes <= 0 {
		o.SummaryBytes = 64 << 20
	}
	if o.ExpiryBytes <= 0 {
		o.ExpiryBytes = 64 << 20
	}
	if o.ChangeBufferBytes <= 0 {
		o.ChangeBufferBytes = 64 << 20
	}
	if o.MemTableBytes <= 0 {
		o.MemTableBytes = 32 << 20
	}
	if o.SyncInterval <= 0 {
		o.SyncInterval = 100 * time.Millisecond
	}
	fs := o.FS
	if fs == nil {
		fs = vfs.Default
	}
	fs = tablefs.BadBlocks{FS: hideMarkerFS{fs}}
	s, err := openOnce(fs, o, nil)
	if u, ok := errors.AsType[*UnusableError](err); ok {
		// The cause may be a damaged table. The second attempt repairs the tables first.
		s, err = openOnce(fs, o, u.Err)
	}
	if o.SetAside != "" && errors.Is(err, ErrUnusable) {
		if err := (&Store{dir: o.Dir, fs: fs, log: o.Logger}).setAside(o.SetAside, err); err != nil {
			return nil, err
		}
		s, err = openOnce(fs, o, nil)
	}
	if err != nil {
		return nil, err
	}
	s.space.start()
	s.ops.Go(s.runCheckpoints)
	s.ops.Go(s.watchPressure)
	s.ops.Go(s.rebuildReceiptFilters)
	if !s.KeysListed() {
		s.ops.Go(s.rebuildLists)
	}
	id := s.Identity()
	s.log.Info("store open", "dir", o.Dir, "disk", id.Node, "incarnation", id.Incarnation, "boot", id.Boot, "clean", s.CleanBoot())
	return s, nil
}

// openOnce makes one attempt to open the store. openErr is the error of the previous attempt, if any,
// and causes the tables to be repaired first.
func openOnce(fs FS, o Options, openErr error) (*Store, error) {
	s := &Store{dir: o.Dir, log: o.Logger, fatal: o.OnFatal, onCorrupt: o.OnCorrupt, now: o.Now, memTable: uint64(o.MemTableBytes)}
	s.watch.init(func() bool { return s.space.isBlocked() })
	s.fs = tablefs.Watched{FS: fs, Reads: &s.watch.reads}
	s.failed.ctx, s.failed.cancel = context.WithCancel(context.Background())
	s.failed.ch = s.failed.ctx.Done()
	receipts := receiptlog.Options{MinAge: o.MinReceiptAge, MaxAge: o.HistoryAge, BeforeLoss: o.BeforeReceiptLoss}
	s.receipts.Init(receipts, storeEngine{s}, &s.clock.Clock, &s.counts.corrupt)
	s.history.init(o, storeEngine{s}, &s.clock.Clock, &s.counts.corrupt, s.receipts.Size)
	s.hints.Init(storeEngine{s}, &s.clock.Clock, o.Logger, o.HintMaxBytes)
	s.trees.init()
	s.cache.SetLimit(o.HotBytes)
	s.expiry.maxLeafBytes = o.ExpiryBytes
	s.stamps.bufferBytes = o.ChangeBufferBytes
	s.checkpoints.wake = concurrent.NewSignal()
	s.checkpoints.journalLimit.Store(s.maxJournalBytes())
	s.closing.begun = make(chan struct{})
	s.pressure.wake = concurrent.NewSignal()
	return s, classifyOpenError(o.Dir, s.openLocked(o, openErr))
}

// openLocked locks the directory before it reads the identity, so that two processes cannot continue
// as the same actor. On success, the lock is held until Close.
func (s *Store) openLocked(o Options, openErr error) (err error) {
	db := dbDir(s.fs, s.dir)
	if err := disk.MakeDir(s.fs, db); err != nil {
		return fmt.Errorf("store: creating %s: %w", db, err)
	}
	s.lock, err = pebble.LockDirectory(db, s.fs)
	if err != nil {
		return fmt.Errorf("%w: %s is locked by another process, or cannot be locked: %w", ErrLocked, db, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.lock.Close())
		}
	}()
	if o.FS == nil {
		if s.opened, err = os.Stat(db); err != nil {
			return fmt.Errorf("store: %w", err)
		}
		s.reservedFDs = disk.NewReservedFDFS(s.fs, s.dir)
		s.fs = s.reservedFDs
		defer func() {
			if err != nil {
				s.reservedFDs.Close()
			}
		}()
	}
	if err := checkFormat(s.fs, db); err != nil {
		return err
	}
	if err := checkUsable(s.fs, db); err != nil {
		return err
	}
	if err := checkAccess(s.fs, db); err != nil {
		return err
	}
	if o.OnlyCopy && o.SetAside == "" {
		if err := s.checkNotLost(); err != nil {
			return err
		}
	}
	if err := s.verifyDatabase(o); err != nil {
		if errors.Is(err, disk.ErrIdentity) {
			return err
		}
		return &UnusableError{Dir: db, Err: err}
	}
	s.space = newSpaceGuard(s, o.Space)
	s.id, s.stop, err = disk.Boot(s.fs, s.dir, db, o.Rand, s.log)
	if errors.Is(err, disk.ErrDatabase) {
		return &UnusableError{Dir: db, Err: err}
	}
	if err != nil {
		return err
	}
	s.summaries.init(o, s.Identity())
	if err := s.repairTables(o, openErr); err != nil {
		return err
	}
	// Compactions wait until the store is open. They would panic after a failed pebble.Open, or call
	// OnFatal for a database that is about to be set aside.
	options := s.pebbleOptions(o)
	compactions := background.NewScheduler(s.failure)
	options.Experimental.CompactionScheduler = compactions
	compactions.RetryDelay = s.failures.retryDelay // a compaction may fail before it creates a table
	compactions.Pause()
	if s.db, err = openPebble(db, options); err != nil {
		return &UnusableError{Dir: db, Err: err}
	}
	if s.db.Metrics().Levels[0].Sublevels > maxSublevels {
		// Many interrupted replays have filled L0. Without compactions, this one could stall forever.
		compactions.Resume()
	}
	// The journal uses pebble's wrapper of the file system, which reports slow operations.
	if err = s.replayJournal(options.FS, o); err == nil {
		err = s.rebuild()
	}
	if err != nil {
		return errors.Join(&UnusableError{Dir: db, Err: err}, s.closeDatabase())
	}
	compactions.Resume()
	return nil
}

// openPebble turns a panic into an error. Pebble panics on some kinds of corruption.
func openPebble(dir string, o *pebble.Options) (db *pebble.DB, err error) {
	defer func() {
		if r := recover(); r != nil {
			db, err = nil, fmt.Errorf("panic while opening: %v", r)
		}
	}()
	return pebble.Open(dir, o)
}

// rebuild loads the in-memory state that writes maintain incrementally.
func (s *Store) rebuild() error {
	if err := s.checkMeta(); err != nil {
		return err
	}
	if err := s.openClock(); err != nil {
		return err
	}
	if err := s.openStamps(); err != nil {
		return err
	}
	if err := s.receipts.Open(); err != nil {
		return fmt.Errorf("opening the receipts: %w", err)
	}
	if err := s.openGaps(); err != nil {
		return fmt.Errorf("opening the gaps of the version log: %w", err)
	}
	if err := s.history.open(s.DiskSpace); err != nil {
		return fmt.Errorf("opening the version log: %w", err)
	}
	if err := s.hints.Open(); err != nil {
		return err
	}
	s.forgetHintDowntime()
	if err := s.openTrees(); err != nil {
		return err
	}
	if err := s.openLists(); err != nil {
		return err
	}
	return s.damage.finishOpen()
}
