// Package store is the storage engine of a node. It holds the node's replicas, hints for other
// nodes, the version log, cluster metadata, resolver modules and the disk identity.
//
// Start with [Store.Apply], which every write of a record goes through. put.go turns a write into a
// journal entry, dirty.go keeps it in memory, and checkpoint.go moves it into pebble's tables. Reads
// are in read.go, and package record has the encodings.
//
// Every record has a checksum over its key and value. A mismatch is an error that wraps
// [ErrCorrupt], never "not found". Otherwise a quorum of two could report an acknowledged write as
// missing.
//
// Several parts keep their own state, and use the database through [engine.Engine]: versionLog
// (history*.go), and the packages hintqueue and receiptlog. spaceGuard (space.go) handles a full disk. The other
// packages below internal, such as journal and recordcache, know nothing of a Store.
//
// All methods may be called concurrently.
package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/engine"
	"dynamo/node/storage/store/internal/hintqueue"
	"dynamo/node/storage/store/internal/journal"
	"dynamo/node/storage/store/internal/receiptlog"
	"dynamo/node/storage/store/internal/recordcache"
)

// Errors that callers branch on.
var (
	// ErrClosed is returned by operations that start after Close.
	ErrClosed = engine.ErrClosed
	// ErrFailed is returned by all operations after a write or sync has failed, because the state in
	// memory may then be ahead of the disk.
	ErrFailed = engine.ErrFailed
	// ErrCorrupt is wrapped by a *CorruptError.
	ErrCorrupt = engine.ErrCorrupt
	// ErrLocked means that another process or Store has the directory open.
	ErrLocked = errors.New("store: directory is in use")
	// ErrHintsFull refuses a hint that would not fit into Options.HintMaxBytes. Nothing was written.
	ErrHintsFull = hintqueue.ErrFull
	// ErrUnusable is wrapped by an *UnusableError.
	ErrUnusable = errors.New("store: database cannot be opened")
)

// Store is an open data directory. It must be closed.
type Store struct {
	// opened is the database directory as Open found it, or nil on an injected file system.
	opened fs.FileInfo

	db          *pebble.DB
	dir         string
	fs          FS
	reservedFDs *disk.ReservedFDFS // nil for an injected file system
	lock        *pebble.Lock
	log         *slog.Logger
	now         func() time.Time
	clock       ageClock
	id          *disk.IdentityStore
	stop        disk.Stop // how the last run ended
	fatal       func(error)
	hints       hintqueue.Queue
	trees       trees
	cache       recordcache.Cache
	summaries   summarizer
	encoder     record.Encoder
	lists       lists
	pressure    pressure
	history     versionLog
	receipts    receiptlog.Log
	votes       dirtyVotes
	gaps        gapIndex
	expiry      expirySchedule
	purgeNoted  atomic.Bool // see purge.go
	stamps      stamps
	// verifyRequests is pending while the trees need a check. A shutdown in that state does not count as
	// clean.
	verifyRequests disk.VerifyRequests
	// crashCheck is the number of the request that Open has made only because of an unclean shutdown, or 0.
	crashCheck uint64
	// memTable is Options.MemTableBytes.
	memTable uint64
	counts   counts
	failures failures
	watch    diskWatch
	space    *spaceGuard
	// flushFailed is set from a failed flush until its retry.
	flushFailed atomic.Bool
	// onCorrupt is Options.OnCorrupt.
	onCorrupt func(Ref)
	damage    damageTracker
	// repaired is set by Open; see Repaired.
	repaired bool
	// missingTables means that Open has not found all tables of the MANIFEST.
	missingTables bool

	journal       *journal.Journal
	journalDeltas journalDeltas
	// commitMu ensures that batches are applied to the database in journal order.
	commitMu sync.Mutex
	// dirtyBytes is the size of all dirty records, receipts and votes.
	dirtyBytes atomic.Int64
	// dirtyRecords is the number of dirty records.
	dirtyRecords atomic.Int64
	checkpoints  checkpointer
	// stripes are the key locks, indexed by the hash of the key.
	stripes [stripeCount]stripe

	// ops counts running operations and background goroutines. No operation starts once
	// lifecycle.closed is set, so Close can wait for them.
	ops       sync.WaitGroup
	lifecycle struct {
		sync.RWMutex
		closed bool
	}
	// closing.begun is closed at the start of Close, to stop the background goroutines.
	closing struct {
		once  sync.Once
		begun chan struct{}
		err   error
	}
	failed struct {
		once   sync.Once
		err    error           // written before ch is closed, read after
		ch     <-chan struct{} // ctx.Done()
		ctx    context.Context
		cancel context.CancelFunc
	}
}

// enter registers a running operation, for which Close will wait. It fails if the store is closed or
// has failed. If it succeeds, the caller must call exit.
func (s *Store) enter() error {
	s.lifecycle.RLock()
	defer s.lifecycle.RUnlock()
	if s.lifecycle.closed {
		return ErrClosed
	}
	if err := s.failure(); err != nil {
		return err
	}
	s.ops.Add(1)
	return nil
}

func (s *Store) exit() { s.ops.Done() }

// failure returns the error that stopped the store, or nil.
func (s *Store) failure() error {
	select {
	case <-s.failed.ch:
		return s.failed.err
	default:
		return nil
	}
}

// fail stops the store permanently, calls OnFatal once, and returns the failure.
//
// Retrying is not safe. After a failed fsync, the kernel may drop the dirty pages and report success
// for the next fsync, so this process cannot know what the journal contains. A restart reads the
// actual contents, under a new incarnation.
func (s *Store) fail(cause error) error {
	cause = withDiskAdvice(cause)
	first := false
	s.failed.once.Do(func() {
		first = true
		s.failed.err = fmt.Errorf("%w: %w", ErrFailed, cause)
		s.failed.cancel()
	})
	if first {
		s.log.Error("the disk failed: the node must stop", "dir", s.dir, "err", cause)
		if s.fatal != nil {
			s.fatal(cause)
		}
	}
	return s.failed.err
}

// Close waits for running operations, syncs all writes, runs a checkpoint and marks the shutdown as
// clean. Later calls return the same result. After a disk failure it returns at once, and the
// directory stays locked until the process exits.
func (s *Store) Close() error {
	// OnFatal may call Close, and may itself be called by a Close that is under way.
	if err := s.failure(); err != nil {
		return err
	}
	s.closing.once.Do(func() { s.closing.err = s.shutdown() })
	return s.closing.err
}

func (s *Store) shutdown() error {
	s.lifecycle.Lock()
	s.lifecycle.closed = true
	s.lifecycle.Unlock()
	s.space.stop()
	close(s.closing.begun)
	idle := make(chan struct{})
	go func() {
		s.ops.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-s.failed.ch:
	}
	s.stamps.close()
	s.cache.Clear() // otherwise GetCached, which does not call enter, would keep answering
	if err := s.failure(); err != nil {
		return err
	}
	err := s.unlessFailed(func() error {
		if err := s.tryCheckpoint(); err != nil {
			return err
		}
		return s.closeDatabase()
	})
	if err == nil {
		err = s.id.Mark(s.fs, dbDir(s.fs, s.dir), s.verifyRequests.Stop())
	}
	if failure := s.failure(); failure != nil {
		return failure
	}
	s.failures.clear()
	if s.reservedFDs != nil {
		s.reservedFDs.Close()
	}
	if err = errors.Join(err, s.lock.Close()); err != nil {
		return fmt.Errorf("store: closing %s: %w", s.dir, err)
	}
	return nil
}

func (s *Store) closeDatabase() error {
	journalErr := s.closeJournal()
	err := s.db.Close()
	if disk.NoSpace(err) {
		err = nil // pebble appends a trailer to its own log, although that is unused
	}
	return errors.Join(journalErr, err)
}

// unlessFailed calls f, but stops waiting for it if the store fails. After a fatal error, pebble may
// block forever.
func (s *Store) unlessFailed(f func() error) error {
	done := make(chan error, 1)
	go func() {
		var err error
		defer func() { done <- err }()
		defer s.failOnPanic(&err)
		err = f()
	}()
	select {
	case err := <-done:
		return errors.Join(err, s.failure())
	case <-s.failed.ch:
		return s.failure()
	}
}

// Identity names the disk in the dots that it creates.
type Identity = disk.Identity

// Identity returns the current identity of the disk.
func (s *Store) Identity() Identity { return s.id.Current() }

// CleanBoot reports whether the previous run provably ended with a clean shutdown. If not,
// acknowledged writes may be missing, and the node must compare itself with the other replicas.
func (s *Store) CleanBoot() bool { return s.stop == disk.Clean }

// KeepRecovering makes the next start count as unclean, because recovery has not finished.
func (s *Store) KeepRecovering() { s.verifyRequests.Raise() }

// RenewIdentity durably switches to a new UUID, for example when peers report that this directory is
// a restored snapshot or a clone. Owns then returns false for all earlier actors.
func (s *Store) RenewIdentity() error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	was := s.Identity()
	if err := s.id.Renew(); err != nil {
		return err
	}
	s.log.Warn("took a new disk identity", "dir", s.dir, "was", was.Node, "is", s.Identity().Node)
	return nil
}

// Owns reports whether a is an actor of this disk's current incarnation. Only those may create dots.
func (s *Store) Owns(a causal.Actor) bool {
	id := s.id.Current()
	return a.Node == id.Node && a.Incarnation == id.Incarnation
}

// NewActor returns an unused actor. It rarely waits for the disk: the identity file reserves disk.SeqLease
// sequence numbers at a time.
func (s *Store) NewActor() (causal.Actor, error) {
	if err := s.enter(); err != nil {
		return causal.Actor{}, err
	}
	defer s.exit()
	a, err := s.id.NewActor()
	if disk.NoSpace(err) {
		s.space.exhausted(err)
		err = fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return a, err
}

// storeMax sets a to at least v.
func storeMax(a *atomic.Uint64, v uint64) {
	for {
		old := a.Load()
		if old >= v || a.CompareAndSwap(old, v) {
			return
		}
	}
}
