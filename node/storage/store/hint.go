package store

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/hintqueue"
)

// Aliases for the types of package hintqueue that callers need.
type (
	// Hint is an object kept for another node until it can be delivered.
	Hint = hintqueue.Hint
	// HintStat totals the hints for one node.
	HintStat = hintqueue.Stat
)

// HasHints reports whether the store may hold hints of a keyspace. It does not read the disk.
func (s *Store) HasHints(keyspace uint64) bool { return s.hints.MayHave(keyspace) }

// HintStats returns the totals by node ID. It may read the disk; see [hintqueue.Queue.Stats].
func (s *Store) HintStats() map[string]HintStat {
	stats := s.hints.Stats()
	for node, st := range stats {
		if !st.Oldest.IsZero() {
			st.LongestWait = s.clock.hintWait(st.Oldest)
			stats[node] = st
		}
	}
	return stats
}

// ScanQueue calls fn for the hints for a node, oldest first; see [hintqueue.Queue.Scan].
func (s *Store) ScanQueue(node string, after uint64, fn func(Hint) bool) error {
	return s.hints.Scan(node, after, fn)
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
