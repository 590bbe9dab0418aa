// Package changelog finds the keys that have changed on one disk since a given stamp.
//
// No separate log is stored. Each change of a replica gets the next stamp, which the store writes
// into the key's index entry. A reader that keeps up is served from a memory buffer, which exists
// only while the keyspace is being read. Any other reader scans the index.
package changelog

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

const (
	// maxBufferBytes limits the size of one keyspace's buffer. Each change is counted as changeBytes
	// plus the length of its key.
	maxBufferBytes = 8 << 20
	changeBytes    = 96
	// bufferTimeout is how long a buffer outlives its last read.
	bufferTimeout = time.Minute
)

// Change reports that a key's object got a new hash.
type Change struct {
	Key       []byte
	Hash      causal.Hash
	Stamp     record.Stamp
	Partition ring.Partition
}

func (c Change) size() int64 { return int64(changeBytes + len(c.Key)) }

// Log assigns the stamps of one run of a node. It is safe for concurrent use.
type Log struct {
	index             Index
	firstEpoch, epoch uint64
	maxBytes          int64
	// publisher is nil until Remember.
	publisher *publisher
	mu        struct {
		sync.Mutex
		counter uint64
		// pending has the counters of the changes that are not visible yet, in ascending order.
		pending []uint64
		buffers map[uint64]*buffer
		// bytes is the size of all buffers.
		bytes int64
		// blocked lists the buffers that have both waiting readers and a change that Head has not
		// reached yet. End wakes these readers when Head advances.
		blocked []*buffer
		// highest is an upper bound on the stamps in each branch, which lets Scan skip branches. Zero
		// means that the bound is unknown, but the branch has not changed in this epoch.
		highest map[record.TreeID]*[merkle.Branches]record.Stamp
	}
}

// buffer holds all changes of a keyspace after start, in stamp order. Elements are never modified.
type buffer struct {
	start   record.Stamp
	changes []Change
	bytes   int64
	expiry  *time.Timer
	// wake is nil unless readers are waiting.
	wake chan struct{}
}

// New returns the Log for an epoch. The disk has stamped all its changes since firstEpoch. maxBytes limits
// the buffers of all keyspaces together.
func New(index Index, firstEpoch, epoch uint64, maxBytes int64) *Log {
	l := &Log{index: index, firstEpoch: firstEpoch, epoch: epoch, maxBytes: maxBytes}
	l.mu.buffers = make(map[uint64]*buffer)
	l.mu.highest = make(map[record.TreeID]*[merkle.Branches]record.Stamp)
	return l
}

// Close releases the buffers and stops their timers, which would otherwise keep the Log and its Index
// from being garbage collected.
func (l *Log) Close() {
	if l.publisher != nil {
		l.publisher.close()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.mu.buffers {
		b.expiry.Stop()
	}
	clear(l.mu.buffers)
	l.mu.bytes = 0
}

// RemoveTree frees the memory for a tree that has been removed from the index.
func (l *Log) RemoveTree(tree record.TreeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.highest, tree)
}

// Begin returns the stamp for a new change. It retains key. The caller must call End once the change
// is visible to reads or has failed.
func (l *Log) Begin(tree record.TreeID, branch int, key []byte, hash causal.Hash) record.Stamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.counter++
	stamp := record.Stamp{Epoch: l.epoch, Counter: l.mu.counter}
	l.mu.pending = append(l.mu.pending, stamp.Counter)
	l.raiseLocked(tree, branch, stamp)
	if b := l.mu.buffers[tree.Keyspace]; b != nil {
		l.addLocked(b, Change{key, hash, stamp, tree.Partition})
		l.wakeOnAdvanceLocked(b)
	}
	return stamp
}

// End marks the change with the given stamp as finished, so that Head can advance past it.
func (l *Log) End(stamp record.Stamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, _ := slices.BinarySearch(l.mu.pending, stamp.Counter)
	l.mu.pending = slices.Delete(l.mu.pending, i, i+1)
	if i > 0 {
		return
	}
	for _, b := range l.mu.blocked {
		close(b.wake)
		b.wake = nil
	}
	clear(l.mu.blocked)
	l.mu.blocked = l.mu.blocked[:0]
}

func (l *Log) wakeOnAdvanceLocked(b *buffer) {
	if b.wake != nil && !slices.Contains(l.mu.blocked, b) {
		l.mu.blocked = append(l.mu.blocked, b)
	}
}

// Head returns the highest stamp up to which all changes are visible. It also starts to buffer the
// changes of the keyspace, or continues to.
func (l *Log) Head(keyspace uint64) record.Stamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.mu.buffers[keyspace]; b != nil {
		b.expiry.Reset(bufferTimeout)
	} else {
		l.mu.buffers[keyspace] = &buffer{
			start:  record.Stamp{Epoch: l.epoch, Counter: l.mu.counter},
			expiry: time.AfterFunc(bufferTimeout, func() { l.dropBuffer(keyspace) }),
		}
	}
	return l.headLocked()
}

// Latest returns the stamp of the last change that has begun.
func (l *Log) Latest() record.Stamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	return record.Stamp{Epoch: l.epoch, Counter: l.mu.counter}
}

func (l *Log) headLocked() record.Stamp {
	if len(l.mu.pending) > 0 {
		return record.Stamp{Epoch: l.epoch, Counter: l.mu.pending[0] - 1}
	}
	return record.Stamp{Epoch: l.epoch, Counter: l.mu.counter}
}

func (l *Log) dropBuffer(keyspace uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.mu.buffers[keyspace]; b != nil {
		l.mu.bytes -= b.bytes
		delete(l.mu.buffers, keyspace)
	}
}

// Recent returns the changes of a keyspace in (since, head], in stamp order. While there are none, it
// waits until ctx ends. If the buffer does not reach back to since, ok is false; use Scan.
func (l *Log) Recent(ctx context.Context, keyspace uint64, since record.Stamp) (changes []Change, head record.Stamp, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		b, head := l.mu.buffers[keyspace], l.headLocked()
		if b == nil || b.start.After(since) {
			return nil, head, false
		}
		later := b.changes[countUpTo(b.changes, since):]
		if n := countUpTo(later, head); n > 0 || ctx.Err() != nil {
			return later[:n:n], head, true
		}
		if b.wake == nil {
			b.wake = make(chan struct{})
		}
		if len(later) > 0 {
			l.wakeOnAdvanceLocked(b)
		}
		wake := b.wake
		l.mu.Unlock()
		select {
		case <-wake:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
}

func countUpTo(changes []Change, stamp record.Stamp) int {
	return sort.Search(len(changes), func(i int) bool { return changes[i].Stamp.After(stamp) })
}

// addLocked appends c to b. The largest buffer makes room, so that a busy keyspace does not evict the changes of
// a quiet one.
func (l *Log) addLocked(b *buffer, c Change) {
	b.changes = append(b.changes, c)
	b.bytes += c.size()
	l.mu.bytes += c.size()
	for b.bytes > maxBufferBytes || l.mu.bytes > l.maxBytes {
		largest := b
		for _, other := range l.mu.buffers {
			if other.bytes > largest.bytes {
				largest = other
			}
		}
		l.evictLocked(largest)
	}
}

// evictLocked removes the oldest quarter of a buffer. It copies the rest, because the old array would keep the
// evicted keys in memory, and readers may still use it.
func (l *Log) evictLocked(b *buffer) {
	n := max(len(b.changes)/4, 1)
	for _, c := range b.changes[:n] {
		b.bytes -= c.size()
		l.mu.bytes -= c.size()
	}
	b.start = b.changes[n-1].Stamp
	b.changes = slices.Clone(b.changes[n:])
}
