// Package deadlines remembers, in bounded memory, which parts of a hash tree have values that expire, and when.
package deadlines

import (
	"cmp"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
)

// leafDeadline has the position of a leaf in its high bits, and the leaf's earliest deadline in the low deadlineBits.
// It is packed because a keyspace with 256 partitions can have a million of them.
type leafDeadline uint64

const (
	leafDeadlineBytes = 8
	// deadlineBits is enough for the milliseconds until the year 10,000.
	deadlineBits  = 48
	maxDeadlineMs = 1<<deadlineBits - 1
)

func newLeafDeadline(leaf merkle.Position, ms uint64) leafDeadline {
	return leafDeadline(uint64(leaf)<<deadlineBits | min(ms, maxDeadlineMs))
}

func (d leafDeadline) leaf() merkle.Position { return merkle.Position(d >> deadlineBits) }

func (d leafDeadline) ms() uint64 { return uint64(d) & maxDeadlineMs }

// Span is the leaves in [From, To).
type Span struct{ From, To merkle.Position }

// Tree says when the parts of a tree must be scanned for expired values. A deadline of 0 means none.
type Tree struct {
	// EarliestMs is the earliest of all deadlines. Callers only read it.
	EarliestMs uint64
	// leaves is sorted, and has at most one element for each leaf.
	leaves []leafDeadline
	// branches has the deadlines that leaves lacks: those from before Open, and those for which there was no memory.
	branches [merkle.Branches]uint64
}

// LeafBytes returns the memory of t.leaves.
func (t *Tree) LeafBytes() int64 { return int64(cap(t.leaves)) * leafDeadlineBytes }

// AddLeaf schedules a leaf. If that needs more memory and mayGrow is false, it schedules the whole branch.
func (t *Tree) AddLeaf(leaf merkle.Position, ms uint64, mayGrow bool) {
	i, found := slices.BinarySearchFunc(t.leaves, leaf, func(d leafDeadline, leaf merkle.Position) int {
		return cmp.Compare(d.leaf(), leaf)
	})
	switch {
	case found:
		t.leaves[i] = min(t.leaves[i], newLeafDeadline(leaf, ms))
	case mayGrow || len(t.leaves) < cap(t.leaves):
		t.leaves = slices.Insert(t.leaves, i, newLeafDeadline(leaf, ms))
	default:
		t.AddBranch(leaf.Branch(), ms)
	}
	t.EarliestMs = causal.EarlierDeadline(t.EarliestMs, ms)
}

// AddBranch schedules all leaves of a branch.
func (t *Tree) AddBranch(branch int, ms uint64) {
	t.branches[branch] = causal.EarlierDeadline(t.branches[branch], ms)
	t.EarliestMs = causal.EarlierDeadline(t.EarliestMs, ms)
}

// TakeDue removes the deadlines up to nowMs. It returns their leaves for each branch, in order.
func (t *Tree) TakeDue(nowMs uint64) (due [merkle.Branches][]Span) {
	t.EarliestMs = 0
	later := t.leaves[:0]
	for _, d := range t.leaves {
		if d.ms() > nowMs {
			later = append(later, d)
			t.EarliestMs = causal.EarlierDeadline(t.EarliestMs, d.ms())
			continue
		}
		branch := d.leaf().Branch()
		due[branch] = appendLeaf(due[branch], d.leaf())
	}
	t.leaves = later
	if len(later) <= cap(later)/4 {
		t.leaves = slices.Clone(later) // leave the memory to other trees
	}

	for branch, ms := range t.branches {
		if ms == 0 || ms > nowMs {
			t.EarliestMs = causal.EarlierDeadline(t.EarliestMs, ms)
			continue
		}
		from := merkle.Position(branch * merkle.Leaves)
		due[branch] = []Span{{from, from + merkle.Leaves}}
		t.branches[branch] = 0
	}
	return due
}

// appendLeaf extends the last span if it can, because each span takes a database iterator.
func appendLeaf(spans []Span, leaf merkle.Position) []Span {
	if last := len(spans) - 1; last >= 0 && spans[last].To == leaf {
		spans[last].To++
		return spans
	}
	return append(spans, Span{leaf, leaf + 1})
}
