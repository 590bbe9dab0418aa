package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/journal"
)

// A checkpoint moves the contents of the journal into tables, so that its segments can be released.
// It is unrelated to the checkpoints of exact merges. Writes continue during all of its steps:
//
//  1. Seal the journal: later entries go to a new segment.
//  2. Write the dirty records, receipts and votes back to pebble's memtable.
//  3. Add the position of the new segment to the memtable, and flush it.
//  4. Release the sealed segments.
//
// Invariant: the tables have every entry before the position that they record, and the journal has every entry
// from there on. The tables may have later entries too, which a replay applies again without harm.
//
// Example: the journal is sealed after entry 100. After a crash before the flush has finished, the tables still
// have the old position, and Open replays from there. After a later crash, it replays from entry 101.

const (
	// A checkpoint starts when the journal has the size of journalMemTables memtables, or maxReplayBytes. That
	// bounds the replay when a few keys are overwritten and the dirty records stay small.
	journalMemTables = 4
	maxReplayBytes   = 128 << 20
	// A checkpoint also starts at maxDirtyRecords, because a replay takes about as long for a small record as for
	// a large one.
	maxDirtyRecords = 50_000
	// Writes stall when the dirty records or the journal reach backlogFactor times the size that
	// triggers a checkpoint.
	backlogFactor = 2
	// flushTimeout bounds the checkpoints of Open and Close. A node has 10 s to stop.
	flushTimeout = 4 * time.Second
	// flushPollInterval is how often Open and Close check for failing flushes while they wait for
	// their checkpoint.
	flushPollInterval = 20 * time.Millisecond
	// sealRetryDelay is the pause after a checkpoint that had no space for the next segment.
	sealRetryDelay = time.Second
)

var errNotFlushed = errors.New("the database was not flushed")

// checkpointer is the state of the goroutine that runs checkpoints.
type checkpointer struct {
	wake concurrent.Signal
	// requested forces a checkpoint regardless of the journal's size. To free disk space, that
	// checkpoint also deletes the journal file that is normally kept for reuse.
	requested atomic.Bool
	// shrinksBegun counts the requested checkpoints, and lastShrink is the number of the last that succeeded.
	shrinksBegun, lastShrink atomic.Uint64
	// journalLimit is the size of the journal at which a checkpoint starts. It is lowered when disk
	// space is short.
	journalLimit atomic.Int64
	// appliedSeq is an upper bound on the sequence numbers of the journal entries that have been
	// applied to pebble. flushingSeq is the value that appliedSeq had when the latest flush began.
	appliedSeq, flushingSeq atomic.Uint64
	// position is the latest value of metaPosition in the database. Only Open and checkpoints use it.
	position journal.Position
}

// maxDirtyBytes is the memory of dirty records at which a checkpoint starts. They should fit into one
// memtable, together with those that are added during the write-back.
func (s *Store) maxDirtyBytes() int64 { return int64(s.memTable - s.memTable/8) }

func (s *Store) maxJournalBytes() int64 {
	return min(int64(journalMemTables*s.memTable), maxReplayBytes)
}

func (s *Store) checkpointDue() bool {
	replayBytes := s.journal.Stats().ReplayBytes + s.journalDeltas.omittedBytes.Load()
	hasManyDirty := s.dirtyBytes.Load() >= s.maxDirtyBytes() || s.dirtyRecords.Load() >= maxDirtyRecords
	return hasManyDirty || replayBytes >= s.checkpoints.journalLimit.Load()
}

// backlog returns why writes have to wait for the journal or a checkpoint, or "".
func (s *Store) backlog() string {
	j := s.journal.Stats()
	activeBytes := j.ActiveBytes + s.journalDeltas.omittedBytes.Load()
	switch dirty := s.dirtyBytes.Load(); {
	case dirty >= backlogFactor*s.maxDirtyBytes(), activeBytes >= backlogFactor*s.maxJournalBytes():
		return "the checkpoint is behind"
	case j.BufferedBytes >= s.maxJournalBytes()/2:
		return "the journal is behind"
	}
	return ""
}

// checkBacklog starts a checkpoint or a write stall if one is due.
func (s *Store) checkBacklog() {
	if s.checkpointDue() || s.checkpoints.requested.Load() {
		s.checkpoints.wake.Notify()
	}
	if !s.pressure.high.Load() && s.backlog() != "" {
		s.pressure.changed()
	}
}

// runCheckpoints runs until the store closes or fails.
func (s *Store) runCheckpoints() {
	for {
		for !s.checkpoints.requested.Load() && !s.checkpointDue() {
			if s.waitFor(s.checkpoints.wake) != nil {
				return
			}
		}
		shrink := s.checkpoints.requested.Swap(false)
		if shrink {
			s.checkpoints.shrinksBegun.Add(1)
			s.journal.DropSpare() // otherwise the next segment would reuse the large file
		}
		err := s.checkpoint(s.waitFor)
		released := err == nil
		if errors.Is(err, errNotFlushed) {
			s.checkpoints.requested.CompareAndSwap(false, shrink)
			err = s.pause(sealRetryDelay)
		}
		if err != nil {
			return
		}
		if shrink {
			s.journal.DropSpare()
		}
		if shrink && released {
			s.checkpoints.lastShrink.Store(s.checkpoints.shrinksBegun.Load())
		}
	}
}

// releaseJournal requests a checkpoint. It returns when all earlier writes are in tables, and no file of the
// journal has them.
func (s *Store) releaseJournal(ctx context.Context) error {
	c := &s.checkpoints
	earlier := c.shrinksBegun.Load()
	c.requested.Store(true)
	c.wake.Notify()
	for c.lastShrink.Load() <= earlier && ctx.Err() == nil {
		if err := s.pause(flushPollInterval); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// waitFor receives from ch, unless the store closes or fails first.
func (s *Store) waitFor(ch <-chan struct{}) error {
	select {
	case <-ch:
		return nil
	case <-s.closing.begun:
		return ErrClosed
	case <-s.failed.ch:
		return s.failure()
	}
}

// pause sleeps, unless the store closes or fails first.
func (s *Store) pause(d time.Duration) error {
	done := make(chan struct{})
	defer time.AfterFunc(d, func() { close(done) }).Stop()
	return s.waitFor(done)
}

// checkpoint runs one checkpoint while writes continue. Calls must not overlap. If awaitFlush gives up,
// or the disk has no space for the next segment, the journal is kept. Any other error fails the store.
func (s *Store) checkpoint(awaitFlush func(flushed <-chan struct{}) error) (err error) {
	defer s.failOnPanic(&err)
	position, err := s.journal.Seal()
	if disk.NoSpace(err) && s.failure() == nil {
		return fmt.Errorf("%w: %w", errNotFlushed, err)
	} else if err != nil {
		return err
	}
	s.journalDeltas.omittedBytes.Store(0)
	// A writer holds tree.mu, dirtyVotes.mu or commitMu from its append until its change is in memory. Once
	// we have taken each of these locks, the database has all changes of the sealed segments.
	if err := s.writeBackAll(); err != nil {
		return s.fail(err)
	}
	flushed, err := s.startFlush(position)
	if err != nil {
		return s.fail(fmt.Errorf("store: checkpoint: %w", err))
	}
	s.pressure.changed()
	if err := awaitFlush(flushed); err != nil {
		return err
	}
	if err := s.journal.Release(); err != nil {
		return s.fail(fmt.Errorf("store: releasing the journal: %w", err))
	}
	s.counts.checkpoints.Add(1)
	return nil
}

func (s *Store) startFlush(p journal.Position) (<-chan struct{}, error) {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := s.recordPosition(p); err != nil {
		return nil, err
	}
	return s.db.AsyncFlush()
}

// tryCheckpoint is the checkpoint of Open and Close, which must not hang on a full disk, where pebble
// retries a flush forever. If it gives up, a later checkpoint releases the journal.
func (s *Store) tryCheckpoint() (err error) {
	s.journal.DropSpare() // a stopped node keeps the next segment, which should be small
	s.space.makeRoom()
	if free, spaceErr := s.free(); spaceErr == nil && free < s.unflushedBytes() {
		err = fmt.Errorf("%w: %d KiB are free, but it needs up to %d KiB", errNotFlushed, free>>10, s.unflushedBytes()>>10)
	} else {
		err = s.checkpoint(s.awaitFlushBriefly)
	}
	if errors.Is(err, errNotFlushed) {
		s.log.Warn("checkpoint postponed: the journal is kept", "dir", s.dir, "reason", err)
		return nil
	}
	return err
}

func (s *Store) awaitFlushBriefly(flushed <-chan struct{}) error {
	timeout, poll := time.NewTimer(flushTimeout), time.NewTicker(flushPollInterval)
	defer timeout.Stop()
	defer poll.Stop()
	for {
		select {
		case <-flushed:
			return nil
		case <-s.failed.ch:
			return s.failure()
		case <-timeout.C:
			return fmt.Errorf("%w within %s", errNotFlushed, flushTimeout)
		case <-poll.C:
			if s.failures.any() {
				return fmt.Errorf("%w: flushes or compactions are failing", errNotFlushed)
			}
		}
	}
}

// beforeTable is called before pebble creates a table. It waits until the journal is durable up to
// the changes being flushed. Otherwise a crash could leave a batch in a table but not in the journal,
// and the replay would overwrite parts of that batch with older values.
func (s *Store) beforeTable() error {
	seq := s.checkpoints.flushingSeq.Load()
	if seq == 0 {
		return nil // the entries are those that Open has replayed, and already durable
	}
	return s.journal.Sync(seq)
}

// unflushedBytes is an upper estimate of the tables that a checkpoint would write.
func (s *Store) unflushedBytes() int64 {
	return min(s.journal.Stats().EntryBytes, s.dirtyBytes.Load()+int64(s.db.Metrics().MemTable.Size))
}
