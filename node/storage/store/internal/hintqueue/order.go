package hintqueue

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

func (q *Queue) nextPosition() record.QueuePosition {
	return record.QueuePosition{Seq: q.seq.Add(1), FirstMs: uint64(max(q.clock.Now().UnixMilli(), 1))}
}

// Position returns the position for the record that replaces old. A hint keeps its position.
func (q *Queue) Position(ref record.Ref, old record.Record) record.QueuePosition {
	switch {
	case ref.HintFor == "":
		return record.QueuePosition{}
	case old.Place.Seq != 0:
		return old.Place
	}
	return q.nextPosition()
}

// Admit returns ErrFull if a change would exceed the limit on hints.
func (q *Queue) Admit(ref record.Ref, key, was, raw []byte) error {
	grow := int64(len(raw) - len(was))
	if was == nil {
		grow += int64(len(key))
	}
	growsHint := ref.HintFor != "" && raw != nil && grow > 0
	if !growsHint || q.maxBytes <= 0 {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.bytes+grow > q.maxBytes {
		return fmt.Errorf("%w: %d bytes are kept, the limit is %d", ErrFull, q.mu.bytes, q.maxBytes)
	}
	return nil
}

// storedPosition returns the queue position in a stored record, or zero.
func storedPosition(key, raw []byte) record.QueuePosition {
	r, err := record.Decode(key, raw)
	if err != nil {
		return record.QueuePosition{} // Scan removes the dangling entry
	}
	return r.Place
}

// Batch adds the queue changes to b for a hint that changes from was to raw.
func (q *Queue) Batch(b *pebble.Batch, ref record.Ref, key, was, raw []byte) error {
	if ref.HintFor == "" {
		return nil
	}
	var from, to record.QueuePosition
	if was != nil {
		from = storedPosition(key, was)
	}
	if raw != nil {
		to = storedPosition(key, raw)
	}
	if from == to {
		return nil
	}
	if from.Seq != 0 {
		if err := b.Delete(record.QueueKey(ref.HintFor, from.Seq), nil); err != nil {
			return err
		}
	}
	if to.Seq == 0 {
		return nil
	}
	k := record.QueueKey(ref.HintFor, to.Seq)
	return b.Set(k, record.QueueEntry(k, to, key), nil)
}

// setOldest sets the head of the queue. A position without a time, as of an unreadable hint, leaves it unknown.
func (t *total) setOldest(p record.QueuePosition) {
	t.oldest = p
	t.oldestKnown = p.FirstMs != 0
}

// updateOldest updates the cached head of the queue after a hint has changed from was to raw.
func (q *Queue) updateOldest(node string, key, was, raw []byte) {
	if was != nil && raw != nil {
		return // the hint keeps its position
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	t, ok := q.mu.byNode[node]
	if !ok {
		return
	}
	if raw != nil {
		if p := storedPosition(key, raw); t.count == 1 || p.Seq < t.oldest.Seq {
			t.setOldest(p)
		}
	} else if p := storedPosition(key, was); p.Seq == 0 || p.Seq == t.oldest.Seq {
		t.oldestKnown = false
	}
	q.mu.byNode[node] = t
}

// findOldest reads and caches the head of a node's queue.
func (q *Queue) findOldest(node string) time.Time {
	q.mu.Lock()
	before := q.mu.byNode[node]
	q.mu.Unlock()
	var head record.QueuePosition
	err := q.engine.Each(record.QueueKey(node, before.oldest.Seq), record.Successor(record.AppendQueueNode(nil, node)), func(it *pebble.Iterator) (bool, error) {
		v, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		p, _, err := record.DecodeQueueEntry(it.Key(), v)
		if err == nil {
			head = p
		}
		return err != nil, nil
	})
	if err != nil || head.Seq == 0 {
		return time.Time{}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	// Do not overwrite what a concurrent change has found.
	if t, ok := q.mu.byNode[node]; ok && t.oldest == before.oldest && t.oldestKnown == before.oldestKnown {
		t.setOldest(head)
		q.mu.byNode[node] = t
	}
	return head.Time()
}

// Scan calls fn for the hints for a node with sequence numbers above after, oldest first, until
// fn returns false. Concurrent changes may or may not be seen. fn may keep the hints. Unreadable
// hints are skipped, and the first is returned as the error at the end.
func (q *Queue) Scan(node string, after uint64, fn func(Hint) bool) error {
	if len(node) > record.MaxNodeBytes {
		return record.ErrNodeID
	}
	var first error
	var dangling [][]byte
	err := q.engine.Each(record.QueueKey(node, after+1), record.Successor(record.AppendQueueNode(nil, node)), func(it *pebble.Iterator) (bool, error) {
		h, err := q.queued(it)
		if err != nil && first == nil {
			first = err
		}
		if err == nil && h.Seq == 0 {
			dangling = append(dangling, bytes.Clone(it.Key()))
		}
		return err != nil || h.Seq == 0 || fn(h), nil
	})
	// A dangling entry belongs to a hint that was removed concurrently, or was unreadable when it
	// was removed.
	if len(dangling) > 0 {
		first = errors.Join(first, engine.DeleteKeys(q.engine, dangling))
	}
	if first != nil {
		return first
	}
	return err
}

// queued returns the hint for the queue entry at the iterator, or the zero Hint if it no longer
// exists.
func (q *Queue) queued(it *pebble.Iterator) (Hint, error) {
	name := fmt.Sprintf("queue entry %x", it.Key())
	v, err := it.ValueAndErr()
	if err != nil {
		return Hint{}, q.engine.ReadError(record.Ref{}, name, err)
	}
	p, key, err := record.DecodeQueueEntry(it.Key(), v)
	if err != nil {
		return Hint{}, q.engine.Corrupt(record.Ref{}, name, err)
	}
	key = bytes.Clone(key)
	ref, err := record.DecodeRef(key)
	if err != nil {
		return Hint{}, q.engine.Corrupt(record.Ref{}, name, err)
	}
	r, raw, err := q.engine.Read(ref, key)
	if err != nil || raw == nil || r.Place.Seq != p.Seq {
		return Hint{}, err
	}
	return Hint{Ref: ref, Record: r, Bytes: len(key) + len(raw), Seq: p.Seq, First: p.Time()}, nil
}

// Open computes the totals of hints. It reads their values only if the queue is incomplete,
// as it is in data of earlier releases. Hints in a corrupt file are skipped.
func (q *Queue) Open() error {
	queued, heads, err := q.readQueue()
	if err != nil && !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	lower := []byte{record.FamilyHint}
	err = q.engine.Each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeRef(it.Key())
		if err != nil {
			return true, nil // the store's ScanHints reports it
		}
		v := it.LazyValue()
		q.add(ref, 1, int64(len(it.Key())+v.Len()))
		return true, nil
	})
	if err != nil && !errors.Is(err, engine.ErrCorrupt) {
		return err // corruption is counted and logged
	}
	q.isUndercounted = err != nil
	// incomplete lists the nodes whose number of queue entries differs from their number of hints.
	var incomplete []string
	q.mu.Lock()
	for node := range queued {
		if t, ok := q.mu.byNode[node]; ok {
			t.setOldest(heads[node])
			q.mu.byNode[node] = t
		}
	}
	for node, t := range q.mu.byNode {
		if queued[node] != t.count {
			incomplete = append(incomplete, node)
		}
	}
	q.mu.Unlock()
	for _, node := range incomplete {
		if err := q.enqueue(node); err != nil && !errors.Is(err, engine.ErrCorrupt) {
			return err
		}
	}
	return nil
}

// readQueue counts the intact queue entries of each node and finds the first.
func (q *Queue) readQueue() (queued map[string]int64, heads map[string]record.QueuePosition, err error) {
	queued, heads = make(map[string]int64), make(map[string]record.QueuePosition)
	lower := []byte{record.FamilyQueue}
	err = q.engine.Each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		node, seq, err := record.DecodeQueueKey(it.Key())
		if err != nil {
			return true, nil // skip the malformed key
		}
		q.raiseSeq(seq)
		v, err := it.ValueAndErr()
		if err != nil {
			return pebble.IsCorruptionError(err), nil
		}
		if p, _, err := record.DecodeQueueEntry(it.Key(), v); err == nil {
			queued[node]++
			if queued[node] == 1 {
				heads[node] = p
			}
		}
		return true, nil
	})
	return queued, heads, err
}

// enqueueBatchHints is the number of hints that enqueue commits at a time.
const enqueueBatchHints = 1000

// enqueue adds a node's hints to its queue, in key order. It runs during Open, and resumes at
// the next Open after a crash.
func (q *Queue) enqueue(node string) error {
	lower := record.AppendHintNode(nil, node)
	b := q.engine.Database().NewBatch()
	n := 0
	commit := func() error {
		err := q.engine.Commit(b)
		b = q.engine.Database().NewBatch()
		return err
	}
	err := q.engine.Each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		key := bytes.Clone(it.Key())
		v, err := it.ValueAndErr()
		if err != nil {
			return pebble.IsCorruptionError(err), nil
		}
		r, err := record.Decode(key, v)
		if err != nil {
			return true, nil // reported when the hint is read
		}
		q.raiseSeq(r.Place.Seq) // its queue entry may be lost
		if r.Place.Seq == 0 {
			r.Place = q.nextPosition()
			if err := b.Set(key, record.Append(nil, key, r), nil); err != nil {
				return false, err
			}
			q.add(record.Ref{HintFor: node}, 0, record.PlaceBytes)
		}
		k := record.QueueKey(node, r.Place.Seq)
		if err := b.Set(k, record.QueueEntry(k, r.Place, key), nil); err != nil {
			return false, err
		}
		n++
		if n%enqueueBatchHints == 0 {
			return true, commit()
		}
		return true, nil
	})
	if err == nil || errors.Is(err, engine.ErrCorrupt) {
		err = errors.Join(err, commit())
	}
	q.mu.Lock()
	t := q.mu.byNode[node]
	t.setOldest(record.QueuePosition{})
	q.mu.byNode[node] = t
	q.mu.Unlock()
	q.log.Info("rebuilt the hint queue", "for", node, "hints", n)
	return err
}

// raiseSeq makes later positions follow seq. Only Open calls it, while there are no writers.
func (q *Queue) raiseSeq(seq uint64) { q.seq.Store(max(q.seq.Load(), seq)) }
