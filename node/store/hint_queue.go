package store

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/record"
)

func (s *Store) nextPosition() record.QueuePosition {
	return record.QueuePosition{Seq: s.hints.seq.Add(1), FirstMs: uint64(max(s.now().UnixMilli(), 1))}
}

// queuePosition returns the position for the record that replaces old. A hint keeps its position.
func (s *Store) queuePosition(ref Ref, old Record) record.QueuePosition {
	switch {
	case ref.HintFor == "":
		return record.QueuePosition{}
	case old.Place.Seq != 0:
		return old.Place
	}
	return s.nextPosition()
}

// admitHint returns ErrHintsFull if a change would exceed the limit on hints.
func (s *Store) admitHint(ref Ref, key, was, raw []byte) error {
	grow := int64(len(raw) - len(was))
	if was == nil {
		grow += int64(len(key))
	}
	if ref.HintFor == "" || raw == nil || grow <= 0 || s.hintMaxBytes <= 0 {
		return nil
	}
	s.hints.mu.Lock()
	defer s.hints.mu.Unlock()
	if s.hints.mu.bytes+grow > s.hintMaxBytes {
		return fmt.Errorf("%w: %d bytes are kept, the limit is %d", ErrHintsFull, s.hints.mu.bytes, s.hintMaxBytes)
	}
	return nil
}

// storedPosition returns the queue position in a stored record, or zero.
func storedPosition(key, raw []byte) record.QueuePosition {
	r, err := record.Decode(key, raw)
	if err != nil {
		return record.QueuePosition{} // ScanQueue removes the dangling entry
	}
	return r.Place
}

// batchHint adds the queue changes to b for a hint that changes from was to raw.
func (s *Store) batchHint(b *pebble.Batch, ref Ref, key, was, raw []byte) error {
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

// updateOldest updates the cached head of the queue after a hint has changed from was to raw.
func (h *hintTotals) updateOldest(node string, key, was, raw []byte) {
	if was != nil && raw != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	t, ok := h.mu.byNode[node]
	if !ok {
		return
	}
	if raw != nil {
		if p := storedPosition(key, raw); t.count == 1 || p.Seq < t.oldest.Seq {
			t.oldest = p
		}
	} else if p := storedPosition(key, was); p.Seq == 0 || p.Seq == t.oldest.Seq {
		t.oldest.FirstMs = 0
	}
	h.mu.byNode[node] = t
}

// findOldest reads and caches the head of a node's queue.
func (s *Store) findOldest(node string) time.Time {
	s.hints.mu.Lock()
	from := s.hints.mu.byNode[node].oldest
	s.hints.mu.Unlock()
	var head record.QueuePosition
	err := s.each(record.QueueKey(node, from.Seq), record.Successor(record.AppendQueueNode(nil, node)), func(it *pebble.Iterator) (bool, error) {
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
	s.hints.mu.Lock()
	defer s.hints.mu.Unlock()
	if t, ok := s.hints.mu.byNode[node]; ok && t.oldest == from {
		t.oldest = head
		s.hints.mu.byNode[node] = t
	}
	return head.Time()
}

// ScanQueue calls fn for the hints for a node with sequence numbers above after, oldest first, until
// fn returns false. Concurrent changes may or may not be seen. fn may keep the hints. Unreadable
// hints are skipped, and the first is returned as the error at the end.
func (s *Store) ScanQueue(node string, after uint64, fn func(Hint) bool) error {
	if len(node) > record.MaxNodeBytes {
		return record.ErrNodeID
	}
	var first error
	var dangling [][]byte
	err := s.each(record.QueueKey(node, after+1), record.Successor(record.AppendQueueNode(nil, node)), func(it *pebble.Iterator) (bool, error) {
		h, err := s.queued(it)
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
		first = errors.Join(first, s.deleteEntries(dangling))
	}
	if first != nil {
		return first
	}
	return err
}

// deleteEntries removes entries of a hint queue or the version log, without a sync.
func (s *Store) deleteEntries(keys [][]byte) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	b := s.db.NewBatch()
	for _, k := range keys {
		if err := b.Delete(k, nil); err != nil {
			return fmt.Errorf("store: removing an entry: %w", err)
		}
	}
	return s.commit(b)
}

// queued returns the hint for the queue entry at the iterator, or the zero Hint if it no longer
// exists.
func (s *Store) queued(it *pebble.Iterator) (Hint, error) {
	name := fmt.Sprintf("queue entry %x", it.Key())
	v, err := it.ValueAndErr()
	if err != nil {
		return Hint{}, s.readError(Ref{}, name, err)
	}
	p, key, err := record.DecodeQueueEntry(it.Key(), v)
	if err != nil {
		return Hint{}, s.corrupt(Ref{}, name, err)
	}
	key = bytes.Clone(key)
	ref, err := record.DecodeRef(key)
	if err != nil {
		return Hint{}, s.corrupt(Ref{}, name, err)
	}
	r, raw, err := s.read(ref, key)
	if err != nil || raw == nil || r.Place.Seq != p.Seq {
		return Hint{}, err
	}
	return Hint{Ref: ref, Record: r, Bytes: len(key) + len(raw), Seq: p.Seq, First: p.Time()}, nil
}

// rebuildHints computes the totals of hints. It reads their values only if the queue is incomplete,
// as it is in data of earlier releases. Hints in a corrupt file are skipped.
func (s *Store) rebuildHints() error {
	places, heads, err := s.readQueue()
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	lower := []byte{record.FamilyHint}
	err = s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeRef(it.Key())
		if err != nil {
			return true, nil // ScanHints reports it
		}
		v := it.LazyValue()
		s.hints.add(ref.HintFor, 1, int64(len(it.Key())+v.Len()))
		return true, nil
	})
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err // corruption is counted and logged
	}
	var odd []string
	s.hints.mu.Lock()
	for node := range places {
		if t, ok := s.hints.mu.byNode[node]; ok {
			t.oldest = heads[node]
			s.hints.mu.byNode[node] = t
		}
	}
	for node, t := range s.hints.mu.byNode {
		if places[node] != t.count {
			odd = append(odd, node)
		}
	}
	s.hints.mu.Unlock()
	for _, node := range odd {
		if err := s.enqueueHints(node); err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return nil
}

// readQueue counts the intact queue entries of each node and finds the first.
func (s *Store) readQueue() (places map[string]int64, heads map[string]record.QueuePosition, err error) {
	places, heads = make(map[string]int64), make(map[string]record.QueuePosition)
	lower := []byte{record.FamilyQueue}
	err = s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		node, seq, err := record.DecodeQueueKey(it.Key())
		if err != nil {
			return true, nil // skip the malformed key
		}
		storeMax(&s.hints.seq, seq)
		v, err := it.ValueAndErr()
		if err != nil {
			return pebble.IsCorruptionError(err), nil
		}
		if p, _, err := record.DecodeQueueEntry(it.Key(), v); err == nil {
			if places[node]++; places[node] == 1 {
				heads[node] = p
			}
		}
		return true, nil
	})
	return places, heads, err
}

// enqueueBatchHints is the number of hints that enqueueHints commits at a time.
const enqueueBatchHints = 1000

// enqueueHints adds a node's hints to its queue, in key order. It runs during Open, and resumes at
// the next Open after a crash.
func (s *Store) enqueueHints(node string) error {
	lower := record.AppendHintNode(nil, node)
	b := s.db.NewBatch()
	n := 0
	commit := func() error {
		err := s.commit(b)
		b = s.db.NewBatch()
		return err
	}
	err := s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		key := bytes.Clone(it.Key())
		v, err := it.ValueAndErr()
		if err != nil {
			return pebble.IsCorruptionError(err), nil
		}
		r, err := record.Decode(key, v)
		if err != nil {
			return true, nil // reported when the hint is read
		}
		storeMax(&s.hints.seq, r.Place.Seq) // its queue entry may be lost
		if r.Place.Seq == 0 {
			r.Place = s.nextPosition()
			if err := b.Set(key, record.Append(nil, key, r), nil); err != nil {
				return false, err
			}
			s.hints.add(node, 0, record.PlaceBytes)
		}
		k := record.QueueKey(node, r.Place.Seq)
		if err := b.Set(k, record.QueueEntry(k, r.Place, key), nil); err != nil {
			return false, err
		}
		if n++; n%enqueueBatchHints == 0 {
			return true, commit()
		}
		return true, nil
	})
	if err == nil || errors.Is(err, ErrCorrupt) {
		err = errors.Join(err, commit())
	}
	s.hints.mu.Lock()
	t := s.hints.mu.byNode[node]
	t.oldest = record.QueuePosition{}
	s.hints.mu.byNode[node] = t
	s.hints.mu.Unlock()
	s.log.Info("rebuilt the hint queue", "for", node, "hints", n)
	return err
}
