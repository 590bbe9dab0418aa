package yjs

import (
	"cmp"
	"maps"
	"slices"
)

// item is a run of characters or elements that one client inserted at one place.
type item struct {
	span
	content uint64
	text    []uint16
	values  []any
	deleted bool

	// left and right are the neighbours at the time of the insertion. An item without neighbours has
	// a parent, or else the name of a root type, and a key if it is an entry of a map.
	left, right, parent reference
	root                string
	key                 *string

	// The remaining fields are set while the item is placed.
	waiting, placed bool
	// sequence is nil if the item's parent or a neighbour was garbage collected.
	sequence *sequence
	next     *item
	// passed is the step at which a search for the place of another item last passed this one.
	passed int
}

// sequence is a list of items: the content of a text or array, or the values that one key of a map has had.
type sequence struct{ first *item }

// document orders the items of an update.
type document struct {
	update
	roots map[string]*sharedType
	// steps counts the items that all searches have passed.
	steps int
}

// split cuts the items so that every neighbour and deletion begins or ends at the edge of an item.
func (d *document) split() {
	cuts := make(map[uint64][]uint64)
	for _, items := range d.items {
		for _, it := range items {
			if it.left.isSet {
				cuts[it.left.client] = append(cuts[it.left.client], it.left.clock+1)
			}
			if it.right.isSet {
				cuts[it.right.client] = append(cuts[it.right.client], it.right.clock)
			}
		}
	}
	for _, s := range d.deletions {
		cuts[s.client] = append(cuts[s.client], s.clock, s.end())
	}
	for client, items := range d.items {
		clocks := cuts[client]
		slices.Sort(clocks)
		var pieces []*item
		for _, it := range items {
			for ; len(clocks) > 0 && clocks[0] < it.end(); clocks = clocks[1:] {
				if clocks[0] > it.clock {
					pieces = append(pieces, it)
					it = it.cut(clocks[0] - it.clock)
				}
			}
			pieces = append(pieces, it)
		}
		d.items[client] = pieces
	}
}

// cut shortens it to n ids, and returns the remainder.
func (it *item) cut(n uint64) *item {
	rest := *it
	rest.clock, rest.length = it.clock+n, it.length-n
	rest.left = reference{id{it.client, rest.clock - 1}, true}
	it.length = n
	if it.text != nil {
		it.text, rest.text = it.text[:n], it.text[n:]
	}
	if it.values != nil {
		it.values, rest.values = it.values[:n], it.values[n:]
	}
	return &rest
}

// find returns the item that contains an id, or nil.
func (d *document) find(r reference) *item {
	if !r.isSet {
		return nil
	}
	items := d.items[r.client]
	i, _ := slices.BinarySearchFunc(items, r.clock+1, func(it *item, end uint64) int { return cmp.Compare(it.end(), end) })
	if i == len(items) {
		return nil
	}
	return items[i]
}

// markDeletions sets deleted in the items of the delete set.
func (d *document) markDeletions() {
	// In this order, overlapping ranges visit each item only once.
	slices.SortFunc(d.deletions, func(a, b span) int {
		return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.clock, b.clock))
	})
	done := make(map[uint64]int)
	for _, s := range d.deletions {
		items, i := d.items[s.client], done[s.client]
		for ; i < len(items) && items[i].clock < s.end(); i++ {
			if items[i].clock >= s.clock {
				items[i].deleted = true
			}
		}
		done[s.client] = i
	}
}

// placeAll places each item after those that it depends on. It fails if one of them is missing, if
// they form a cycle, or if the work exceeds maxSteps.
func (d *document) placeAll() bool {
	for _, client := range slices.Sorted(maps.Keys(d.items)) {
		stack := slices.Clone(d.items[client])
		slices.Reverse(stack)
		for len(stack) > 0 {
			it := stack[len(stack)-1]
			needed, ok := d.unplacedDependency(it)
			switch {
			case !ok || d.steps > maxSteps:
				return false
			case needed == nil:
				d.place(it)
				stack = stack[:len(stack)-1]
			case needed.waiting:
				return false
			default:
				it.waiting = true
				stack = append(stack, needed)
			}
		}
	}
	return true
}

// unplacedDependency returns an item that must be placed before it, or nil. ok is false if the update
// lacks such an item.
func (d *document) unplacedDependency(it *item) (needed *item, ok bool) {
	previous := reference{id{it.client, it.clock - 1}, it.clock > 0}
	for _, r := range []reference{previous, it.left, it.right, it.parent} {
		other := d.find(r)
		if r.isSet && (other == nil || !other.placed) {
			return other, other != nil
		}
	}
	return nil, true
}

// place inserts an item into its sequence, unless that was done before.
func (d *document) place(it *item) {
	if it.placed {
		return
	}
	it.placed, it.sequence = true, d.sequenceOf(it)
	if it.sequence == nil {
		return
	}
	link := d.linkTo(it)
	it.next, *link = *link, it
}

func (d *document) sequenceOf(it *item) *sequence {
	left, right := d.find(it.left), d.find(it.right)
	switch {
	case it.content == contentCollected, right != nil && right.sequence == nil:
		return nil
	case left != nil:
		return left.sequence
	case right != nil:
		return right.sequence
	case it.parent.isSet:
		parent := d.find(it.parent)
		if parent.content != contentType {
			return nil
		}
		return parent.values[0].(*sharedType).sequence(it.key)
	}
	if d.roots[it.root] == nil {
		d.roots[it.root] = &sharedType{kind: typeUnknown}
	}
	return d.roots[it.root].sequence(it.key)
}

// linkTo returns the link at which an item belongs. Items that were inserted concurrently between the
// same neighbours are ordered by client, and each is followed by the items that were inserted after it.
func (d *document) linkTo(it *item) **item {
	link := &it.sequence.first
	if left := d.find(it.left); left != nil {
		link = &left.next
	}
	right := d.find(it.right)
	// The items that this search has passed have steps after start. Those up to decided come before it.
	start, decided := d.steps, d.steps
	for other := *link; other != nil && other != right; other = other.next {
		d.steps++
		other.passed = d.steps
		comesFirst := false
		if other.left == it.left {
			comesFirst = other.client < it.client
			if !comesFirst && other.right == it.right {
				break
			}
		} else {
			origin := d.find(other.left)
			if origin == nil || origin.passed <= start {
				break
			}
			comesFirst = origin.passed <= decided
		}
		if comesFirst {
			link, decided = &other.next, d.steps
		}
	}
	return link
}
