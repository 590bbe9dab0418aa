// Package hintqueue keeps the order and the totals of the store's hints. The hints themselves are records, which the
// store writes.
package hintqueue

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// ErrFull refuses a hint that would exceed the limit on all hints.
var ErrFull = errors.New("store: no more room for hints")

// Hint is an object kept for another node until it can be delivered (Dynamo paper, section 4.6).
type Hint struct {
	Ref    record.Ref
	Record record.Record
	// Bytes is the stored size, key included.
	Bytes int
	// Seq is the hint's position in the queue for its node.
	Seq uint64
	// First is when the hint was first written, on the store's clock.
	First time.Time
}

// Stat totals the hints for one node.
type Stat struct {
	Count int64
	Bytes int64
	// Oldest is the time on the store's clock at which the oldest hint was first written.
	Oldest time.Time
	// LongestWait is the age of that hint. Unlike the store's clock, it includes the time that this node was down.
	// The store sets it.
	LongestWait time.Duration
}

// Queue keeps the order of the hints for each node, and their number and size.
//
// A hint is a record under its key, so that further writes of the key join it. Handoff needs the hints oldest
// first, so each also has a queue entry under a sequence number, which points to the record. Both change in one
// batch. A hint keeps its place in the queue when it grows.
type Queue struct {
	engine engine.Engine
	clock  *engine.Clock
	log    *slog.Logger
	// maxBytes limits the size of all hints. It is 0 for no bound.
	maxBytes int64
	// isUndercounted is set by Open if a corrupt file has kept it from counting all hints.
	isUndercounted bool
	// seq is the last sequence number assigned to a hint.
	seq atomic.Uint64
	mu  struct {
		sync.Mutex
		// byNode has no entry for a node without hints.
		byNode map[string]total
		bytes  int64
		// byKeyspace has the number of hints of each keyspace that has any.
		byKeyspace map[uint64]int64
	}
}

type total struct {
	count, bytes int64
	// oldest is the head of the queue, if oldestKnown is set. Otherwise it is at most the head's position, and
	// findOldest searches from there.
	oldest      record.QueuePosition
	oldestKnown bool
}

// Init prepares the queue without using the database. maxBytes limits the size of all hints, unless it is 0.
func (q *Queue) Init(e engine.Engine, c *engine.Clock, log *slog.Logger, maxBytes int64) {
	q.engine = e
	q.clock = c
	q.log = log
	q.maxBytes = maxBytes
	q.mu.byNode = make(map[string]total)
	q.mu.byKeyspace = make(map[uint64]int64)
}

// Empty reports whether there are no hints.
func (q *Queue) Empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.byNode) == 0
}

// add changes the totals that include the hint ref.
func (q *Queue) add(ref record.Ref, count, size int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.byKeyspace[ref.Keyspace] += count
	if q.mu.byKeyspace[ref.Keyspace] <= 0 {
		delete(q.mu.byKeyspace, ref.Keyspace)
	}
	node := ref.HintFor
	t := q.mu.byNode[node]
	t.count += count
	t.bytes += size
	q.mu.bytes += size
	if t.count <= 0 {
		delete(q.mu.byNode, node)
		return
	}
	q.mu.byNode[node] = t
}

// Changed updates the totals after a hint has changed from was to raw.
func (q *Queue) Changed(ref record.Ref, key, was, raw []byte) {
	var n, size int64
	if was != nil {
		n--
		size -= int64(len(key) + len(was))
	}
	if raw != nil {
		n++
		size += int64(len(key) + len(raw))
	}
	q.add(ref, n, size)
	q.updateOldest(ref.HintFor, key, was, raw)
}

// MayHave reports whether there may be hints of a keyspace. It does not read the disk.
func (q *Queue) MayHave(keyspace uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.byKeyspace[keyspace] > 0 || (q.isUndercounted && len(q.mu.byNode) > 0)
}

// Stats returns the totals by node ID. It does one database lookup for each node whose oldest
// hint was removed since the last call.
func (q *Queue) Stats() map[string]Stat {
	out := make(map[string]Stat)
	var unknown []string
	q.mu.Lock()
	for node, t := range q.mu.byNode {
		out[node] = Stat{Count: t.count, Bytes: t.bytes, Oldest: t.oldest.Time()}
		if !t.oldestKnown {
			unknown = append(unknown, node)
		}
	}
	q.mu.Unlock()
	for _, node := range unknown {
		st := out[node]
		st.Oldest = q.findOldest(node)
		out[node] = st
	}
	return out
}
