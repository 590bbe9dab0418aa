package store

import (
	"fmt"
	"maps"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// Gap names the versions that a replica has seen, but that this disk may never have received. A gap is
// stored in the batch that makes the replica skip the versions, so no crash can separate the two.
// Package repair fills the gaps from other nodes.
type Gap struct {
	Ref Ref
	// Dots is empty if the stored gap is unreadable.
	Dots causal.Dots
}

// GapState summarizes the stored gaps.
//
// Each opening or widening of a gap gets a sequence number, and so does a loss of the log. The numbers
// start again at every Open, which gives all gaps on the disk the number 1.
type GapState struct {
	// Opened is the latest sequence number.
	Opened uint64
	// Trees has the trees with gaps.
	Trees map[TreeID]TreeGaps
	// LogLost means that the version log lacks entries that no gap lists, and that the disk has room
	// for them. See [Store.MarkLogLost].
	LogLost bool
}

// TreeGaps counts the gaps of a tree. Opened is the sequence number of the latest.
type TreeGaps struct {
	Count  int
	Opened uint64
}

// Count returns the number of keys with a gap. A lost log counts as one more.
func (g GapState) Count() int {
	count := 0
	if g.LogLost {
		count++
	}
	for _, tree := range g.Trees {
		count += tree.Count
	}
	return count
}

// gapIndex keeps the GapState in memory, so that an idle node does not read the disk.
type gapIndex struct {
	mu struct {
		sync.Mutex
		opened uint64
		trees  map[TreeID]TreeGaps
	}
	// loss is held while record.LogLostKey is written. The lock order is loss, Store.commitMu, mu.
	loss struct {
		sync.Mutex
		// opened is the sequence number of the latest loss, or 0 if the key is absent.
		opened uint64
		// neededBytes is the room that the log must have before it is filled again. Without this
		// condition, a disk that is nearly full would fill and discard its log in a loop.
		neededBytes int64
	}
}

// next returns a new sequence number.
func (g *gapIndex) next() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.opened++
	return g.mu.opened
}

// widened records that a gap has got more dots. isNew means that its key had no gap before.
func (g *gapIndex) widened(id TreeID, isNew bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.opened++
	tree := g.mu.trees[id]
	tree.Opened = g.mu.opened
	if isNew {
		tree.Count++
	}
	g.mu.trees[id] = tree
}

func (g *gapIndex) closed(id TreeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	tree := g.mu.trees[id]
	tree.Count--
	g.mu.trees[id] = tree
	if tree.Count <= 0 {
		delete(g.mu.trees, id)
	}
}

// openGaps counts the stored gaps.
func (s *Store) openGaps() error {
	g := &s.gaps
	g.mu.opened = 1
	g.mu.trees = make(map[TreeID]TreeGaps)
	err := s.each(record.LogLostKey(), []byte{record.FamilyGap + 1}, func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeGapKey(it.Key())
		if err != nil { // record.LogLostKey is the only other key of the family
			g.loss.opened = 1
			return true, nil
		}
		g.mu.trees[ref.Tree()] = TreeGaps{Count: g.mu.trees[ref.Tree()].Count + 1, Opened: 1}
		return true, nil
	})
	if err != nil || !s.repaired {
		return err
	}
	// The damaged tables may have held gaps or the log.
	return s.MarkLogLost()
}

// GapState returns the current state without reading the disk.
func (s *Store) GapState() GapState {
	g := &s.gaps
	g.loss.Lock()
	defer g.loss.Unlock()
	lost := g.loss.opened != 0 && s.history.spaceLimit.Load() >= g.loss.neededBytes && !s.RecentlyFull()
	g.mu.Lock()
	defer g.mu.Unlock()
	state := GapState{Opened: g.mu.opened, LogLost: lost}
	if len(g.mu.trees) > 0 {
		state.Trees = maps.Clone(g.mu.trees)
	}
	return state
}

// Gaps returns up to limit gaps of a tree, in key order. If after is not nil, it starts after that key.
func (s *Store) Gaps(id TreeID, after []byte, limit int) ([]Gap, error) {
	scope := record.GapScope(id)
	lower := scope
	if after != nil {
		lower = append(record.GapKey(Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: after}), 0)
	}
	var gaps []Gap
	err := s.each(lower, record.Successor(scope), func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeGapKey(it.Key())
		if err != nil {
			return false, err
		}
		dots, err := record.DecodeGap(it.Key(), it.Value())
		if err != nil {
			s.counts.corrupt.Add(1)
		}
		gaps = append(gaps, Gap{Ref: ref, Dots: dots})
		return len(gaps) < limit, nil
	})
	return gaps, err
}

// batchGap adds c.missed to the replica's gap in b, which may be nil. isNew means that the replica has
// no gap yet. The caller holds the key's stripe.
func (s *Store) batchGap(b *pebble.Batch, c *change) (_ *pebble.Batch, isNew bool, err error) {
	if c.missed.Empty() {
		return b, false, nil
	}
	key := record.GapKey(c.ref)
	dots := c.missed
	stored, err := s.value(key)
	if err != nil {
		return b, false, s.readError(Ref{}, "the gap of "+c.ref.String(), err)
	}
	if stored != nil {
		old, err := record.DecodeGap(key, stored)
		if err != nil {
			return b, false, nil // it stays unreadable, and NarrowGap then marks the log as lost
		}
		dots = dots.Union(old)
	}
	if b == nil {
		b = s.db.NewBatch()
	}
	if err := b.Set(key, record.EncodeGap(key, dots), nil); err != nil {
		return b, false, fmt.Errorf("store: writing the gap of %s: %w", c.ref, err)
	}
	return b, stored == nil, nil
}

// NarrowGap removes dots from a replica's gap, and reports whether that has closed it. If the gap is unreadable, its
// dots are unknown, so NarrowGap closes it and marks the log as lost. It does not wait for a sync.
func (s *Store) NarrowGap(ref Ref, dots causal.Dots) (closed bool, err error) {
	replicaKey, err := ref.Encode()
	if err != nil {
		return false, err
	}
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.exit()
	stripe := s.stripe(replicaKey)
	stripe.Lock()
	defer stripe.Unlock()

	key := record.GapKey(ref)
	stored, err := s.value(key)
	if stored == nil || err != nil {
		return false, err
	}
	old, err := record.DecodeGap(key, stored)
	if err != nil {
		if err := s.MarkLogLost(); err != nil {
			return false, err
		}
	}
	rest := old.Minus(dots)
	switch {
	case rest.Empty():
		if err := s.commitEntry(key, nil); err != nil {
			return false, err
		}
		s.gaps.closed(ref.Tree())
		return true, nil
	case rest.Equal(old):
		return false, nil
	}
	return false, s.commitEntry(key, record.EncodeGap(key, rest))
}

// MarkLogLost records that the version log lacks entries that no gap lists. The store's owner must open
// a gap for each key with a history, and then call ClearLogLost. MarkLogLost does not wait for a sync,
// which may be impossible on a full disk.
func (s *Store) MarkLogLost() error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	return s.markLogLost(0)
}

// markLogLost is like MarkLogLost, but hides the mark until the disk has room for a log of neededBytes.
func (s *Store) markLogLost(neededBytes int64) error {
	g := &s.gaps
	g.loss.Lock()
	defer g.loss.Unlock()
	if g.loss.opened == 0 {
		if err := s.commitEntry(record.LogLostKey(), []byte{}); err != nil {
			return err
		}
	}
	g.loss.opened = g.next()
	g.loss.neededBytes = max(g.loss.neededBytes, neededBytes)
	return nil
}

// ClearLogLost removes the mark of MarkLogLost, unless the log has been lost again since the sequence
// number opened.
func (s *Store) ClearLogLost(opened uint64) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	g := &s.gaps
	g.loss.Lock()
	defer g.loss.Unlock()
	if g.loss.opened > opened {
		return nil
	}
	if err := s.commitEntry(record.LogLostKey(), nil); err != nil {
		return err
	}
	g.loss.opened, g.loss.neededBytes = 0, 0
	return nil
}

// commitEntry sets one key, or deletes it if value is nil.
func (s *Store) commitEntry(key, value []byte) error {
	b := s.db.NewBatch()
	if err := setOrDelete(b, key, value, false); err != nil {
		return fmt.Errorf("store: writing a gap: %w", err)
	}
	return s.commit(b)
}
