package laws

import (
	"bytes"
	"cmp"
	"math"
	"strings"
)

// The text of all paths can be far longer than their value: a name of 100 KB above 5,000 fields gives 500 MB. So a
// path has only its last name, and shares the rest with its parent. No method reads more than a bounded part of it.

const (
	// maxPathBytes is the part of a path's text that decides its order, and that a message shows.
	maxPathBytes = 200
	// maxNameBytes is the part of a name from which the check guesses the meaning of a field.
	maxNameBytes = 100
)

// path names a place in a JSON value, such as todos[].id. All elements of an array have the same one, because merges
// may reorder them. The zero path is that of the whole value.
type path struct {
	_    [0]func() // forbids ==, because equal paths can have different segments
	last *segment
}

// pathID is the FNV-1a hash of the text of a path, which continues that of its parent. Two places with one ID are
// treated like the elements of one array. That needs no collision: {"a.b":1} and {"a":{"b":1}} have the same text.
type pathID uint64

func (id pathID) extended(text string) pathID {
	const offset, prime = 14695981039346656037, 1099511628211
	hash := id ^ offset // the empty text has the ID 0
	for i := range len(text) {
		hash = (hash ^ pathID(text[i])) * prime
	}
	return hash ^ offset
}

// segment leads from an object to its member with this name, or from an array to its elements.
type segment struct {
	outer     *segment
	name      string
	isElement bool
	// arrays counts the [] in the text of the path.
	arrays uint8
	id     pathID
	// element is the next segment into an array, once that has been needed.
	element *segment
}

// member returns the path of a member of the object at p.
func (p path) member(name string) path {
	id := p.id()
	if !p.isRoot() {
		id = id.extended(".")
	}
	arrays := min(p.arrays()+strings.Count(name, "[]"), math.MaxUint8)
	return path{last: &segment{outer: p.last, name: name, arrays: uint8(arrays), id: id.extended(name)}}
}

// element returns the path of the elements of the array at p.
func (p path) element() path {
	if p.last != nil && p.last.element != nil {
		return path{last: p.last.element}
	}
	s := &segment{outer: p.last, isElement: true, arrays: uint8(min(p.arrays()+1, math.MaxUint8)), id: p.id().extended("[]")}
	if p.last != nil {
		p.last.element = s
	}
	return path{last: s}
}

// childPath returns the path of a child of t, given that of t.
func (t *tree) childPath(at path, i int) path {
	if t.kind == '{' {
		return at.member(t.fields[i])
	}
	return at.element()
}

func (p path) id() pathID {
	if p.last == nil {
		return 0
	}
	return p.last.id
}

func (p path) is(other path) bool { return p.id() == other.id() }

func (p path) isRoot() bool { return p.id() == 0 }

func (p path) arrays() int {
	if p.last == nil {
		return 0
	}
	return int(p.last.arrays)
}

func (p path) isInArray() bool { return p.arrays() > 0 }

func (p path) isElement() bool { return p.last != nil && p.last.isElement }

// parent returns the path of the object or array around p, which must not be the zero path.
func (p path) parent() path { return path{last: p.last.outer} }

// isInside reports whether p leads into the object or array at outer.
func (p path) isInside(outer path) bool {
	for p.last != nil {
		if p = p.parent(); p.is(outer) {
			return true
		}
	}
	return false
}

// hasName reports whether p leads to or through a member with this name.
func (p path) hasName(name string) bool {
	return p.last != nil && (p.last.name == name || p.parent().hasName(name))
}

// lastName returns the text after the last dot, such as note for books.b1.note, and tags[] for books.b1.tags[].
func (p path) lastName() string {
	arrays := 0
	for ; p.isElement(); p = p.parent() {
		arrays++
	}
	name := ""
	if p.last != nil {
		name = p.last.name[max(0, len(p.last.name)-maxNameBytes):]
	}
	return name[strings.LastIndexByte(name, '.')+1:] + strings.Repeat("[]", arrays)
}

// appendText appends as much of the text of p as fits into the capacity of b.
func (p path) appendText(b []byte) []byte {
	if p.last == nil {
		return b
	}
	b = p.parent().appendText(b)
	separator := ""
	if p.isElement() {
		separator = "[]"
	} else if len(b) > 0 {
		separator = "."
	}
	b = b[:len(b)+copy(b[len(b):cap(b)], separator)]
	return b[:len(b)+copy(b[len(b):cap(b)], p.last.name)]
}

// compare orders paths by their text, and by their ID if long ones begin alike.
func (p path) compare(other path) int {
	var a, b [maxPathBytes]byte
	return cmp.Or(bytes.Compare(p.appendText(a[:0]), other.appendText(b[:0])), cmp.Compare(p.id(), other.id()))
}

// text returns the text of p, without the middle of a long one.
func (p path) text() string {
	head := p.appendText(make([]byte, 0, maxPathBytes+1))
	if len(head) <= maxPathBytes {
		return string(head)
	}
	return strings.ToValidUTF8(string(head[:maxPathBytes-maxNameBytes])+"..."+p.lastName(), "")
}

// String formats p for a message.
func (p path) String() string { return short(p.text()) }

// position is the place of one field, as the indexes of the children that lead to it. Like a path, it shares all
// but the last with its parent. The zero position is that of the whole value.
type position struct {
	outer        *position
	index, level int32
}

func (p *position) child(i int) position { return position{p, int32(i), p.level + 1} }

// depth returns the number of objects and arrays around the field.
func (p position) depth() int { return int(p.level) }

// indexes returns the position in the form that tree.at takes.
func (p position) indexes() []int {
	list := make([]int, p.level)
	for ; p.level > 0; p = *p.outer {
		list[p.level-1] = int(p.index)
	}
	return list
}

// sharedDepth returns the length of the common prefix of two positions.
func sharedDepth(a, b field) int {
	x, y := a.position, b.position
	for x.level > y.level {
		x = *x.outer
	}
	for y.level > x.level {
		y = *y.outer
	}
	shared := x.level
	for ; x.level > 0 && x != y; x, y = *x.outer, *y.outer {
		if x.index != y.index {
			shared = x.level - 1
		}
	}
	return int(shared)
}
