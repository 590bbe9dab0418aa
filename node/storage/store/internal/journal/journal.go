// Package journal is a write-ahead log with group commit.
//
// [Journal.Append] copies an entry into a buffer and gives it a sequence number, which counts the
// calls since Open. One goroutine writes the whole buffer as a group, syncs it, and runs the callbacks
// registered with [Journal.OnSync]. Only one group is in flight at a time, so a crash can tear only
// the last one.
//
// The log is a sequence of segment files. To truncate it, call [Journal.Seal], make the effects of
// all earlier entries durable elsewhere together with the [Position] that it returned, and call
// [Journal.Release]. [Open] replays the segments from that position on, and fails if one is missing.
// format.go describes the files.
package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/base/concurrent"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/hang"
)

const (
	// eagerWriteBytes is the size at which the buffer is written even if no caller waits for it.
	eagerWriteBytes = 512 << 10
	// maxReusedBufferBytes keeps a burst from pinning a large buffer.
	maxReusedBufferBytes = 2 << 20
)

// ErrClosed is returned for entries that were not synced before Close.
var ErrClosed = errors.New("journal: closed")

// Options configure a Journal. All fields except Start are required.
type Options struct {
	FS     disk.FS
	Dir    string
	Logger *slog.Logger
	// Start is the position up to which the caller has the effects of all entries. If Start.First is 0,
	// all segments are replayed, and Start.Salt is that of the last preamble that took effect, if any.
	Start Position
	// Salt is a random number, new for each Open. It identifies the journal if Start.First is 0.
	Salt uint64
	// Preamble returns the first entry for the segments of a journal. Only release 0.3 replays it. That
	// release does not maintain the caller's position, so the entry must reset it to Position{Salt: salt}.
	Preamble func(salt uint64) []byte
	// SyncInterval is how long an entry stays in the buffer if no caller waits for it.
	SyncInterval time.Duration
	// Watch times every write and sync.
	Watch *hang.Watch
	// OnError is called when a write or sync fails, which stops the journal. It returns the error to
	// pass to waiting callers.
	OnError func(error) error
}

// Journal is an open log. It is safe for concurrent use, except that calls of Seal, Release and Close
// must not overlap.
type Journal struct {
	opts   Options
	salt   uint64
	wake   concurrent.Signal
	writer sync.WaitGroup
	// file is the active segment. It is nil until the first write or Seal, because a segment that Open
	// found is never extended. Only the writer uses it.
	file *segmentFile
	// end is the file of end.go, or nil. Only the writer uses it and endBuffer.
	end       vfs.File
	endBuffer [endBytes]byte

	// mu is never held during I/O or callbacks.
	mu struct {
		sync.Mutex
		// buffer is the next group. It starts with space for the header.
		buffer []byte
		// These are sequence numbers, with synced <= taken <= last. Entries up to synced are durable.
		// Entries up to taken have been passed to the writer. last is the newest entry.
		synced, taken, last uint64
		waiters             []waiter
		waits               uint64
		appendedBytes       uint64
		// onSealed, if set, asks the writer to end the active segment after the next group.
		onSealed chan<- error
		// lastSealed is the last entry of the latest group after which the writer was to end its segment.
		lastSealed uint64
		// sealedAt is the result of the last Seal.
		sealedAt Position
		// timer is set while a sync is scheduled for SyncInterval.
		timer *time.Timer
		// err is set once the journal has stopped.
		err error

		// writingBytes is the size of the entries that the writer has taken, but not synced.
		writingBytes int64

		active segment
		sealed []segment // oldest first
		spare  segment   // a released file that awaits reuse, or zero
	}
}

type waiter struct {
	seq  uint64
	done func(error)
}

// Append adds a copy of entry and returns its sequence number. It never waits for the disk, so the
// caller has to hold back writes when Stats.BufferedBytes grows.
func (j *Journal) Append(entry []byte) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.appendLocked(entry)
}

// AppendInSegmentOf is like Append for an entry that depends on the one with sequence number earlier. It
// adds nothing and returns false if a Seal may separate the two. The entry is the concatenation of parts.
func (j *Journal) AppendInSegmentOf(earlier uint64, parts ...[]byte) (seq uint64, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if earlier <= j.mu.lastSealed {
		return 0, false
	}
	return j.appendLocked(parts...), true
}

func (j *Journal) appendLocked(parts ...[]byte) uint64 {
	b, size := j.mu.buffer, totalBytes(parts)
	if need := len(b) + binary.MaxVarintLen64 + size; need > cap(b) {
		b = append(alignedBuffer(max(need, 2*cap(b)))[:0], b...)
	}
	j.mu.buffer = appendEntry(b, parts...)
	j.mu.last++
	j.mu.appendedBytes += uint64(size)
	if len(j.mu.buffer) >= eagerWriteBytes {
		j.wakeWriter()
	} else if j.mu.timer == nil && j.mu.err == nil {
		j.mu.timer = time.AfterFunc(j.opts.SyncInterval, j.onTimer)
	}
	return j.mu.last
}

func (j *Journal) onTimer() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.timer = nil
	j.wakeWriter()
}

// Last returns the sequence number of the newest entry.
func (j *Journal) Last() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.last
}

// IsSynced reports whether the entries up to seq are durable.
func (j *Journal) IsSynced(seq uint64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return seq <= j.mu.synced
}

// OnSync calls done exactly once: with nil when the entries up to seq are durable, or with an error
// if the journal stops first. done may run before OnSync returns, and must not block.
func (j *Journal) OnSync(seq uint64, done func(error)) {
	j.mu.Lock()
	switch err := j.mu.err; {
	case seq <= j.mu.synced:
		j.mu.Unlock()
		done(nil)
	case err != nil:
		j.mu.Unlock()
		done(err)
	default:
		j.mu.waiters = append(j.mu.waiters, waiter{seq, done})
		if seq > j.mu.taken {
			j.wakeWriter()
		}
		j.mu.Unlock()
	}
}

// Sync waits until the entries up to seq are durable.
func (j *Journal) Sync(seq uint64) error {
	done := make(chan error, 1)
	j.OnSync(seq, func(err error) { done <- err })
	return <-done
}

// Seal syncs all entries, ends the active segment and returns the position of the next one. That
// position has all entries that are appended after Seal returns. If the error satisfies disk.NoSpace
// and Options.OnError was not called, the journal continues with the active segment.
func (j *Journal) Seal() (Position, error) {
	done := make(chan error, 1)
	j.mu.Lock()
	if j.mu.err != nil {
		done <- j.mu.err
	} else {
		j.mu.onSealed = done
		j.wakeWriter()
	}
	j.mu.Unlock()
	if err := <-done; err != nil {
		return Position{}, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.sealedAt, nil
}

// Abort stops the journal without waiting for the disk. Current and future waiters get err.
func (j *Journal) Abort(err error) {
	j.mu.Lock()
	if j.mu.err != nil {
		j.mu.Unlock()
		return
	}
	waiters := j.mu.waiters
	j.mu.err, j.mu.waiters = err, nil
	if j.mu.timer != nil {
		j.mu.timer.Stop()
	}
	j.finishSeal(err)
	j.wakeWriter()
	j.mu.Unlock()
	for _, w := range waiters {
		w.done(err)
	}
}

// Stats describes the size of a journal.
type Stats struct {
	// EntryBytes is the size of all entries that have not been released.
	EntryBytes int64
	// BufferedBytes is the part of EntryBytes that is still waiting in the buffer.
	BufferedBytes int64
	// ReplayBytes is EntryBytes plus headers and padding. ActiveBytes is the part since the last Seal.
	ReplayBytes, ActiveBytes int64
	// DiskBytes is the size of all files, including the spare one.
	DiskBytes int64
	// Waits counts the callers that have waited for a successful sync.
	Waits uint64
	// AppendedBytes is the size of all entries since Open.
	AppendedBytes uint64
}

// Stats returns the current figures.
func (j *Journal) Stats() Stats {
	j.mu.Lock()
	defer j.mu.Unlock()
	buffered, active := int64(len(j.mu.buffer)-headerBytes), j.mu.active
	st := Stats{
		EntryBytes:    buffered + j.mu.writingBytes + active.entryBytes,
		BufferedBytes: buffered,
		ReplayBytes:   buffered + active.usedBytes,
		ActiveBytes:   buffered + active.usedBytes,
		DiskBytes:     active.fileBytes + j.mu.spare.fileBytes,
		Waits:         j.mu.waits,
		AppendedBytes: j.mu.appendedBytes,
	}
	for _, s := range j.mu.sealed {
		st.EntryBytes += s.entryBytes
		st.ReplayBytes += s.usedBytes
		st.DiskBytes += s.fileBytes
	}
	return st
}

// wakeWriter signals the writer goroutine without blocking. The caller must hold mu.
func (j *Journal) wakeWriter() {
	j.wake.Notify()
}

// finishSeal answers the call of Seal that is waiting, if any. It requires mu.
func (j *Journal) finishSeal(err error) {
	if j.mu.onSealed != nil {
		j.mu.onSealed <- err
		j.mu.onSealed = nil
	}
}

// group is the work of one round of the writer.
type group struct {
	// bytes has space for the header, followed by the entries from first to last, if any.
	bytes       []byte
	first, last uint64
	seal        bool
}

// writeLoop runs until the journal stops.
func (j *Journal) writeLoop() {
	defer j.closeFile()
	defer j.closeEnd()
	unused := alignedBuffer(blockBytes)
	var ready []waiter
	for range j.wake {
		runtime.Gosched() // let runnable goroutines add their entries to this group
		g, ok := j.takeGroup(unused)
		if !ok {
			return
		}
		if err := j.writeGroup(g); err != nil {
			j.fail(err)
			return
		}
		ready = j.markSynced(g, ready[:0])
		for _, w := range ready {
			w.done(nil)
		}
		clear(ready)
		if err := j.afterGroup(g); err != nil {
			j.fail(err)
			return
		}
		unused = g.bytes
		if cap(unused) > maxReusedBufferBytes {
			unused = alignedBuffer(blockBytes)
		}
	}
}

func (j *Journal) fail(err error) {
	j.Abort(j.opts.OnError(fmt.Errorf("writing the journal (write-ahead log): %w", err)))
}

// takeGroup exchanges the buffer for an unused one. It returns false if the journal has stopped.
func (j *Journal) takeGroup(unused []byte) (group, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	select {
	case <-j.wake: // this group serves all requests so far
	default:
	}
	g := group{bytes: j.mu.buffer, first: j.mu.taken + 1, last: j.mu.last, seal: j.mu.onSealed != nil}
	j.mu.buffer, j.mu.taken = unused[:headerBytes], j.mu.last
	j.mu.writingBytes = int64(len(g.bytes) - headerBytes)
	if g.seal {
		j.mu.lastSealed = g.last
	}
	return g, j.mu.err == nil
}

func (j *Journal) writeGroup(g group) error {
	if g.first > g.last {
		return nil
	}
	defer j.opts.Watch.End(j.opts.Watch.Begin())
	if j.file == nil {
		if err := j.rotate(); err != nil {
			return err
		}
	}
	return j.file.appendGroup(g.bytes, g.last-g.first+1)
}

// afterGroup does the work for which the writers of g need not wait.
func (j *Journal) afterGroup(g group) error {
	defer j.opts.Watch.End(j.opts.Watch.Begin())
	if g.first <= g.last {
		if err := j.writeEnd(false); err != nil {
			return err
		}
	}
	if g.seal {
		return j.seal()
	}
	return nil
}

// seal answers a call of Seal. It returns the errors that stop the journal.
func (j *Journal) seal() (err error) {
	// A new segment would not differ from one that has only its preamble, unless that file is reused.
	if s := j.activeSegment(); !s.hasPreamble || s.entries > 1 || s.salt() != j.salt || s.fileBytes > blockBytes {
		err = j.rotate()
	}
	if err != nil && !disk.NoSpace(err) {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.sealedAt = Position{j.salt, j.mu.active.first}
	j.finishSeal(err)
	return nil
}

// markSynced records that g is durable, and moves the waiters that it satisfies to ready.
func (j *Journal) markSynced(g group, ready []waiter) []waiter {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.synced, j.mu.writingBytes = g.last, 0
	j.mu.waiters = slices.DeleteFunc(j.mu.waiters, func(w waiter) bool {
		if w.seq <= g.last {
			ready = append(ready, w)
		}
		return w.seq <= g.last
	})
	j.mu.waits += uint64(len(ready))
	if j.file != nil {
		j.mu.active = j.file.segment
	}
	return ready
}
