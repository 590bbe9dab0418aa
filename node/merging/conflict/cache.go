package conflict

import (
	"bytes"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// mergeResult is the result of one module call. It is cached, so that a conflict is merged once per
// node instead of once per read.
type mergeResult struct {
	value        causal.Value
	code, detail string
	output       string
	fuel         uint64
	duration     time.Duration
	// validated is that of the call's siblings.
	validated bool
	// transient failures are not cached.
	transient bool
	// isConfirmed is set for a violation that every check of these inputs would find. Readers would have to wait for
	// that check again, so it is cached like a success.
	isConfirmed bool
	// failures counts the consecutive failures with this code, including this one.
	failures int
}

// Failures are cached with exponential backoff, because the same siblings usually fail again and
// each attempt may use all its fuel. Timeouts are cached for less time, because they depend on the
// speed of the machine.
const (
	minFailureTTL, maxFailureTTL = 5 * time.Second, 5 * time.Minute
	minTimeoutTTL, maxTimeoutTTL = 500 * time.Millisecond, 5 * time.Second
)

// ttl returns how long the result is cached. 0 means until it is evicted.
func (v mergeResult) ttl() time.Duration {
	minTTL, maxTTL := minFailureTTL, maxFailureTTL
	switch {
	case v.code == "", v.isConfirmed:
		return 0
	case resolver.Code(v.code) == resolver.CodeTimeout:
		minTTL, maxTTL = minTimeoutTTL, maxTimeoutTTL
	}
	return jobs.Backoff{Min: minTTL, Max: maxTTL}.Delay(v.failures - 1)
}

// entryOverhead is the memory of an entry with its list element and its place in the map, apart from its value.
const entryOverhead = 384

type mergeID [32]byte

// mergeKey hashes all inputs of a merge: module, keyspace, key, ordered siblings and ancestor, and whether
// the merge is checked.
func mergeKey(p Policy, key []byte, in siblings) mergeID {
	h := sha256.New()
	var n [8]byte
	field := func(b []byte) {
		binary.BigEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	h.Write(p.Module[:])
	binary.BigEndian.PutUint64(n[:], uint64(p.MaxValueBytes))
	h.Write(n[:])
	field([]byte(p.Keyspace))
	field(key)
	field(strconv.AppendBool(nil, p.CheckMerges))
	field(binary.AppendUvarint(nil, p.Releases)) // after a release, an untested version is vetted again
	switch o := in.ancestor; {
	case o.Value != nil:
		field([]byte("ancestor"))
		field([]byte(o.Value.ContentType))
		field(o.Value.Bytes)
		field(binary.AppendUvarint(nil, o.Value.TimeMs))
	case o.Known:
		field([]byte("new"))
	}
	for _, v := range in.versions {
		var dots []byte
		for _, r := range v.Label {
			dots = causal.AppendActor(dots, r.Actor)
			dots = binary.AppendUvarint(dots, r.From)
			dots = binary.AppendUvarint(dots, r.To)
		}
		field(strconv.AppendBool(dots, v.Deleted))
		field([]byte(v.ContentType))
		field(v.Bytes)
		binary.BigEndian.PutUint64(n[:], v.TimeMs)
		h.Write(n[:])
	}
	return mergeID(h.Sum(nil))
}

// mergeCache is an LRU cache of merge results with a size limit in bytes. Concurrent requests for
// the same merge share one call.
type mergeCache struct {
	limit int
	now   func() time.Time
	// byID and order hold the same entries, and size is their total cost. An ID is never in both
	// flight and byID.
	mu struct {
		sync.Mutex
		byID   map[mergeID]*list.Element
		order  *list.List
		flight map[mergeID]*flight
		size   int
	}
}

type entry struct {
	id      mergeID
	result  mergeResult
	cost    int
	expires time.Time
}

type flight struct {
	done   chan struct{}
	result mergeResult
}

func newMergeCache(limit int, now func() time.Time) *mergeCache {
	v := &mergeCache{limit: limit, now: now}
	v.mu.byID = make(map[mergeID]*list.Element)
	v.mu.order = list.New()
	v.mu.flight = make(map[mergeID]*flight)
	return v
}

// get returns the cached result for id, or calls create. If ctx ends while another caller runs the
// merge, it returns a transient failure.
func (s *mergeCache) get(ctx context.Context, id mergeID, create func() mergeResult) mergeResult {
	s.mu.Lock()
	before, ok := s.lookupLocked(id)
	if ok {
		s.mu.Unlock()
		return before
	}
	if f, ok := s.mu.flight[id]; ok {
		s.mu.Unlock()
		select {
		case <-f.done:
			if f.result.transient && ctx.Err() == nil {
				return create()
			}
			return f.result
		case <-ctx.Done():
			return mergeResult{code: CodePending, detail: "the merge is still running", transient: true}
		}
	}
	// If create panics, the result stays transient, and the waiters make their own attempt.
	f := &flight{done: make(chan struct{}), result: mergeResult{code: CodePending, detail: "the merge was aborted", transient: true}}
	s.mu.flight[id] = f
	s.mu.Unlock()
	defer s.finish(id, f)

	if f.result = create(); f.result.code != "" {
		f.result.failures = 1
		if f.result.code == before.code {
			f.result.failures += before.failures
		}
	}
	return f.result
}

// finish caches the result of a merge and wakes its waiters.
func (s *mergeCache) finish(id mergeID, f *flight) {
	// The value may be part of a much larger record or message, which it would keep in memory.
	f.result.value.Bytes = bytes.Clone(f.result.value.Bytes)
	s.mu.Lock()
	delete(s.mu.flight, id)
	if !f.result.transient {
		s.addLocked(id, f.result)
	}
	s.mu.Unlock()
	close(f.done)
}

// lookupLocked returns the cached result for id. It removes an expired result and returns it with
// false, so that the caller can continue its backoff. s.mu must be held.
func (s *mergeCache) lookupLocked(id mergeID) (mergeResult, bool) {
	el, ok := s.mu.byID[id]
	if !ok {
		return mergeResult{}, false
	}
	e := el.Value.(*entry)
	if !e.expires.IsZero() && s.now().After(e.expires) {
		s.drop(el)
		return e.result, false
	}
	s.mu.order.MoveToFront(el)
	return e.result, true
}

// addLocked caches v. s.mu must be held.
func (s *mergeCache) addLocked(id mergeID, v mergeResult) {
	textBytes := len(v.value.ContentType) + len(v.detail) + len(v.output)
	e := &entry{id: id, result: v, cost: entryOverhead + cap(v.value.Bytes) + textBytes}
	if ttl := v.ttl(); ttl > 0 {
		e.expires = s.now().Add(ttl)
	}
	if e.cost > s.limit {
		return
	}
	s.mu.byID[id] = s.mu.order.PushFront(e)
	s.mu.size += e.cost
	for s.mu.size > s.limit {
		s.drop(s.mu.order.Back())
	}
}

func (s *mergeCache) drop(el *list.Element) {
	e := s.mu.order.Remove(el).(*entry)
	delete(s.mu.byID, e.id)
	s.mu.size -= e.cost
}

// bytes returns the total cost of the entries.
func (s *mergeCache) bytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.size
}
