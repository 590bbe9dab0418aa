package store

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// Hint is an object kept for another node until it can be delivered (Dynamo paper, section 4.6).
type Hint struct {
	Ref    Ref
	Record Record
	// Bytes is the stored size, key included.
	Bytes int
	// Seq is the hint's position in the queue for its node.
	Seq uint64
	// First is when the hint was first written, on Store.Clock.
	First time.Time
}

// HintStat totals the hints for one node.
type HintStat struct {
	Count int64
	Bytes int64
	// Oldest is the time on Store.Clock at which the oldest hint was first written.
	Oldest time.Time
	// LongestWait is the age of that hint. Unlike Store.Clock, it includes the time that this node was down.
	LongestWait time.Duration
}

// hintQueue keeps the order of the hints for each node, and their number and size.
//
// A hint is a record under its key, so that further writes of the key join it. Handoff needs the hints oldest
// first, so each also has a queue entry under a sequence number, which points to the record. Both change in one
// batch. A hint keeps its place in the queue when it grows.
type hintQueue struct {
	engine engine.Engine
	clock  *ageClock
	log    *slog.Logger
	// maxBytes limits the size of all hints. It is 0 for no bound.
	maxBytes int64
	// isUndercounted is set by open if a corrupt file has kept it from counting all hints.
	isUndercounted bool
	// seq is the last sequence number assigned to a hint.
	seq atomic.Uint64
	mu  struct {
		sync.Mutex
		// byNode has no entry for a node without hints.
		byNode map[string]hintTotal
		bytes  int64
		// byKeyspace has the number of hints of each keyspace that has any.
		byKeyspace map[uint64]int64
	}
}

type hintTotal struct {
	count, bytes int64
	// oldest is the head of the queue, if oldestKnown is set. Otherwise it is at most the head's position, and
	// findOldest searches from there.
	oldest      record.QueuePosition
	oldestKnown bool
}

func (q *hintQueue) init(o Options, e engine.Engine, c *ageClock) {
	q.engine = e
	q.clock = c
	q.log = o.Logger
	q.maxBytes = o.HintMaxBytes
	q.mu.byNode = make(map[string]hintTotal)
	q.mu.byKeyspace = make(map[uint64]int64)
}

func (q *hintQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.byNode) == 0
}

// add changes the totals that include the hint ref.
func (q *hintQueue) add(ref Ref, count, size int64) {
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

// changed updates the totals after a hint has changed from was to raw.
func (q *hintQueue) changed(ref Ref, key, was, raw []byte) {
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

// HasHints reports whether the store may hold hints of a keyspace. It does not read the disk.
func (s *Store) HasHints(keyspace uint64) bool {
	q := &s.hints
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.byKeyspace[keyspace] > 0 || (q.isUndercounted && len(q.mu.byNode) > 0)
}

// HintStats returns the totals by node ID. It does one database lookup for each node whose oldest
// hint was removed since the last call.
func (s *Store) HintStats() map[string]HintStat { return s.hints.stats() }

func (q *hintQueue) stats() map[string]HintStat {
	out := make(map[string]HintStat)
	var unknown []string
	q.mu.Lock()
	for node, t := range q.mu.byNode {
		out[node] = HintStat{Count: t.count, Bytes: t.bytes, Oldest: t.oldest.Time()}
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
	for node, st := range out {
		if !st.Oldest.IsZero() {
			st.LongestWait = q.clock.hintWait(st.Oldest)
			out[node] = st
		}
	}
	return out
}

// ScanHints calls fn for the hints for a node, or for all nodes if forNode is empty, until fn
// returns false. It has the guarantees of Scan.
func (s *Store) ScanHints(forNode string, fn func(Hint) bool) error {
	lower := []byte{record.FamilyHint}
	if len(forNode) > record.MaxNodeBytes {
		return record.ErrNodeID
	}
	if forNode != "" {
		lower = record.AppendHintNode(nil, forNode)
	}
	return s.scan(lower, record.Successor(lower), func(ref Ref, r Record, size int) bool {
		return fn(Hint{Ref: ref, Record: r, Bytes: size, Seq: r.Place.Seq, First: r.Place.Time()})
	})
}

// ScanTreeHints is like Scan, for the hints of a tree that are kept for one node.
func (s *Store) ScanTreeHints(forNode string, id TreeID, after []byte, fn func(key []byte, r Record) bool) error {
	scope := record.AppendScope(record.AppendHintNode(nil, forNode), id.Partition, id.Keyspace)
	lower := scope
	if after != nil {
		lower = slices.Concat(scope, after, []byte{0})
	}
	return s.scan(lower, record.Successor(scope), func(ref Ref, r Record, _ int) bool { return fn(ref.Key, r) })
}

var errNotHint = errors.New("store: not the ref of a hint")

// HintContent identifies a hint with a particular object.
type HintContent struct {
	Ref     Ref
	Content causal.Hash
}

// DeleteHints removes the hints that still have the given objects, and returns their number. After
// an error, some may have been removed. It syncs, because a hint that reappeared after a crash could
// restore a value whose tombstone has been collected.
func (s *Store) DeleteHints(all []HintContent) (int, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.exit()
	var errs []error
	n := 0
	for _, h := range all {
		ok, err := s.deleteHint(h.Ref, h.Content)
		if ok {
			n++
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	if n > 0 {
		errs = append(errs, s.sync(context.Background()))
	}
	return n, errors.Join(errs...)
}

// deleteHint removes a hint and moves its versions to the version log. It does not wait for a sync.
func (s *Store) deleteHint(ref Ref, content causal.Hash) (bool, error) {
	if ref.HintFor == "" {
		return false, errNotHint
	}
	key, err := ref.Encode()
	if err != nil {
		return false, err
	}
	st := s.stripe(key)
	st.Lock()
	defer st.Unlock()
	r, raw, err := s.read(ref, key)
	if raw == nil || err != nil {
		return false, err
	}
	if r.Object.Hash() != content {
		return false, nil
	}
	err = s.put(&change{ref: ref, key: key, from: encodedRecord{raw: raw}, evicted: r.Object.NotIn(causal.Object{})})
	return err == nil, err
}

// dropHints removes the hints of some keyspaces, readable or not. It does not wait for a sync.
func (s *Store) dropHints(match func(keyspace uint64) bool) error {
	if len(s.HintStats()) == 0 {
		return nil
	}
	lower := []byte{record.FamilyHint}
	return s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeRef(it.Key())
		if err != nil || !match(ref.Keyspace) {
			return true, nil
		}
		_, err = s.overwrite(ref, func(c *change) (bool, error) { return c.from.raw != nil, nil })
		return true, err
	})
}
