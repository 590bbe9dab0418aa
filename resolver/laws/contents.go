package laws

import (
	"maps"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// contents has the scalars of a JSON value by their path. Zero values are left out, because encoders often omit them.
type contents map[pathID]scalars

// contentsOf returns the contents of a JSON object or array, or nil for any other value.
func contentsOf(b []byte) contents {
	t, err := parseLarge(b)
	if err != nil || t.isScalar() {
		return nil
	}
	c := contents{}
	t.fill(path{}, c)
	return c
}

func (t *tree) fill(at path, c contents) {
	if t.isScalar() && !t.blank() {
		c.add(at, newDatum(t))
	}
	for i, child := range t.children {
		child.fill(t.childPath(at, i), c)
	}
}

func (c contents) add(at path, d *datum) {
	s := c[at.id()]
	switch {
	case s.first == nil:
		s.path, s.first = at, d
	case s.first.key == d.key:
		s.first = d
	case s.others == nil:
		s.others = map[string]*datum{d.key: d}
	default:
		s.others[d.key] = d
	}
	c[at.id()] = s
}

func (c contents) at(p path) scalars { return c[p.id()] }

func (c contents) has(p path) bool { return !c.at(p).isEmpty() }

func (c contents) hasArray() bool {
	for _, s := range c {
		if s.path.isInArray() {
			return true
		}
	}
	return false
}

// commonWith returns the scalars of c that other has at the same path.
func (c contents) commonWith(other contents) contents {
	common := contents{}
	for at, scalars := range c {
		for d := range scalars.all {
			if other[at].has(d.key) {
				common.add(scalars.path, d)
			}
		}
	}
	return common
}

// scalars are those at one path, with one for each normal key. Most paths have only one, for which a map is too large.
type scalars struct {
	path   path
	first  *datum
	others map[string]*datum
}

func (s scalars) isEmpty() bool { return s.first == nil }

func (s scalars) has(key string) bool { return s.get(key) != nil }

func (s scalars) get(key string) *datum {
	if s.first != nil && s.first.key == key {
		return s.first
	}
	return s.others[key]
}

// all yields the scalars in no particular order.
func (s scalars) all(yield func(*datum) bool) {
	if s.first != nil && yield(s.first) {
		maps.Values(s.others)(yield)
	}
}

// last returns the selected scalar with the greatest key, or nil.
func (s scalars) last(selected func(*datum) bool) (last *datum) {
	for d := range s.all {
		if selected(d) && (last == nil || d.key > last.key) {
			last = d
		}
	}
	return last
}

func (s scalars) contains(selected func(*datum) bool) bool { return s.last(selected) != nil }

// datum is a scalar that remembers what it takes a pass over its text to know, because the check compares one
// long scalar with many short ones.
type datum struct {
	*tree
	// key is the normal key.
	key string
	// cached is the result of read for a long text.
	cached *reading
}

func newDatum(t *tree) *datum { return &datum{tree: t, key: t.normalKey()} }

// reading is the meaning of the text of a scalar. A string can be a number too.
type reading struct {
	isUTF8, isNumber bool
	float            float64
	// exact is the result of decimal.
	exact string
	// roundings are the normal keys of the number after a conversion to 32-bit and 64-bit floating point.
	roundings []string
}

func (d *datum) read() reading {
	if d.cached != nil {
		return *d.cached
	}
	r := reading{isUTF8: utf8.ValidString(d.text)}
	if x, err := strconv.ParseFloat(d.text, 64); err == nil {
		r.isNumber, r.float, r.exact = true, x, decimal(strings.TrimPrefix(d.text, "+"))
		r.roundings = roundings(d.text)
	}
	const minCachedBytes = 64
	if len(d.text) >= minCachedBytes {
		d.cached = new(r)
	}
	return r
}

func roundings(number string) (keys []string) {
	for _, bits := range []int{32, 64} {
		x, err := strconv.ParseFloat(number, bits)
		if err != nil {
			continue
		}
		keys = append(keys, "0"+decimal(strconv.FormatFloat(x, 'g', -1, bits)))
		hasGaps := math.Abs(x) >= 1<<53 || (bits == 32 && math.Abs(x) >= 1<<24)
		if hasGaps { // converted back to an integer, it has other digits than its shortest form
			keys = append(keys, "0"+decimal(strconv.FormatFloat(x, 'f', 0, bits)))
		}
	}
	return keys
}

func (t *tree) blank() bool {
	isFalseOrNull := t.kind == 'v' && t.text != "true"
	const zeroTimeOfGo = "0001-01-01T00:00:00Z"
	return t.text == "" || t.text == zeroTimeOfGo || isFalseOrNull || (t.kind == '0' && decimal(t.text) == "0")
}

// normalKey returns the same key for equivalent scalars: equal numbers, equal instants, and strings
// that differ only in case or whitespace. A merge is allowed to normalize these.
func (t *tree) normalKey() string {
	if t.kind == '0' {
		return "0" + normalNumber(t.text)
	}
	if strings.IndexByte(t.text, '-') == len("2006") { // a failed Parse is expensive
		if moment, err := time.Parse(time.RFC3339Nano, t.text); err == nil {
			return "t" + moment.UTC().Format(time.RFC3339Nano)
		}
	}
	if !utf8.ValidString(t.text) {
		return string(t.kind) + t.text // case folding would replace invalid UTF-8
	}
	return string(t.kind) + strings.ToLower(strings.Join(strings.Fields(t.text), " "))
}
