package laws

import (
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
)

// field is a member of an object or an element of an array, at any depth of a JSON value.
type field struct {
	*tree
	path path
	position
}

func (f field) id() scalarID { return scalarID{f.path.id(), f.normalKey()} }

// fieldsOf returns the fields of a JSON object or array in preorder, or nil for any other value.
func fieldsOf(b []byte) []field {
	root, err := parseLarge(b)
	if err != nil || len(root.children) == 0 {
		return nil
	}
	return root.withFields()[1:]
}

// withFields returns the whole value t, and its fields in preorder.
func (t *tree) withFields() []field {
	list := make([]field, 0, 1+t.descendants())
	var add func(f field)
	add = func(f field) {
		list = append(list, f)
		if len(f.children) == 0 {
			return
		}
		outer := new(f.position) // a pointer into list would keep the whole tree alive
		for i, child := range f.children {
			add(field{child, f.childPath(f.path, i), outer.child(i)})
		}
	}
	add(field{tree: t, path: path{last: new(segment)}}) // with the zero path, each element of t would get its own segment
	return list
}

// containersOf returns the objects and arrays of v in preorder. The first is v itself.
func containersOf(v value) []field {
	root, err := parseLarge(v.bytes)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(root.withFields(), field.isScalar)
}

// fieldsAround returns a new copy of v, and of its fields on the way to the position of f. The index of each is its depth.
func (v value) fieldsAround(f field) []field {
	root, _ := parseLarge(v.bytes) // it has a field, so it is valid
	list := []field{{tree: root}}
	for depth, i := range f.indexes() {
		outer := list[depth]
		list = append(list, field{outer.children[i], outer.childPath(outer.path, i), new(outer.position).child(i)})
	}
	return list
}

// parentOf returns a new copy of the object or array of v that has a member in the position of f, and the index of that member.
func (v value) parentOf(f field) (parent field, index int) {
	return v.fieldsAround(f)[f.depth()-1], int(f.index)
}

// contains reports whether inner is f or a part of it.
func (f field) contains(inner field) bool { return sharedDepth(f, inner) == f.depth() }

// sortedByDepth returns the fields in a stable order of a number from 0 to maxJSONDepth, in linear time.
func sortedByDepth(list []field, depthOf func(field) int) []field {
	var starts [maxJSONDepth + 2]int
	for _, f := range list {
		starts[depthOf(f)+1]++
	}
	for depth := range maxJSONDepth {
		starts[depth+1] += starts[depth]
	}
	sorted := make([]field, len(list))
	for _, f := range list {
		depth := depthOf(f)
		sorted[starts[depth]] = f
		starts[depth]++
	}
	return sorted
}

// nearest returns up to n fields of a list. Those that share the most objects and arrays with f come first.
func nearest(list []field, f field, n int) []field {
	sorted := sortedByDepth(list, func(other field) int { return maxJSONDepth - sharedDepth(f, other) })
	return slices.Clone(sorted[:min(len(sorted), n)])
}

// hasField reports whether v has a field other than null at a path.
func (v value) hasField(at path) bool {
	return slices.ContainsFunc(fieldsOf(v.bytes), func(f field) bool { return f.path.is(at) && !f.isNull() })
}

func (t *tree) isNull() bool { return t.kind == 'v' && t.text == "null" }

// set replaces or adds a member of an object.
func (t *tree) set(name string, member *tree) {
	if i := slices.Index(t.fields, name); i >= 0 {
		t.children[i] = member
		return
	}
	t.fields, t.children = append(t.fields, name), append(t.children, member)
}

func (t *tree) isScalar() bool { return t.kind != '{' && t.kind != '[' }

// isEmpty reports whether t is null, [] or {}.
func (t *tree) isEmpty() bool {
	return (t.kind == 'v' && t.text == "null") || (!t.isScalar() && len(t.children) == 0)
}

func (t *tree) isFloat() bool { return t.kind == '0' && strings.ContainsAny(t.text, ".eE") }

// valuesAt returns the sorted normal keys of all fields of v that have this path.
func (v value) valuesAt(at path) (keys []string) {
	for _, f := range fieldsOf(v.bytes) {
		if f.path.is(at) {
			keys = append(keys, f.normalKey())
		}
	}
	slices.Sort(keys)
	return keys
}

// withField returns v with its field f replaced, or removed if replacement is nil. The whole value can only be replaced.
func (v value) withField(f field, replacement *tree) value {
	if f.depth() == 0 {
		v.bytes = replacement.append(nil)
		return v
	}
	root, _ := parseLarge(v.bytes) // it has a field, so it is valid
	parent := root.at(f.outer.indexes())
	if replacement == nil {
		parent.drop(int(f.index))
	} else {
		parent.children[f.index] = replacement
	}
	v.bytes = root.append(nil)
	return v
}

// neighbors returns a greater and a smaller scalar of the same form as t, or the opposite of a boolean.
func (t *tree) neighbors() (out []*tree) {
	add := func(texts ...string) {
		for _, text := range texts {
			out = append(out, &tree{kind: t.kind, text: text})
		}
	}
	switch {
	case t.kind == '0':
		add(adjacentNumbers(t.text)...)
	case t.kind == '"':
		add(adjacentTexts(t.text)...)
	case t.text == "true":
		add("false")
	case t.text == "false":
		add("true")
	}
	return out
}

// adjacentNumbers adds 1 to the last digit of a JSON number, and subtracts 1 from it. In a long fraction it
// takes an earlier digit, or all three numbers could be the same double.
func adjacentNumbers(text string) []string {
	const maxDigits = 40
	if len(text) > maxDigits || strings.ContainsAny(text, "eE") {
		return nil
	}
	_, fraction, _ := strings.Cut(text, ".")
	number, _ := new(big.Rat).SetString(text)
	exponent := -len(fraction)
	if fraction != "" {
		digits := strings.TrimLeft(strings.Replace(text, ".", "", 1), "-0")
		exponent += max(0, len(digits)-maxExactDigits)
	}
	step, _ := new(big.Rat).SetString("1e" + strconv.Itoa(exponent))
	return []string{
		new(big.Rat).Add(number, step).FloatString(len(fraction)),
		new(big.Rat).Sub(number, step).FloatString(len(fraction)),
	}
}

func adjacentTexts(text string) []string {
	for _, layout := range []string{time.RFC3339Nano, time.DateOnly} {
		if moment, err := time.Parse(layout, text); err == nil {
			return []string{moment.AddDate(0, 0, 1).Format(layout), moment.AddDate(0, 0, -1).Format(layout)}
		}
	}
	if number, err := parseTree([]byte(text)); err == nil && number.kind == '0' {
		return adjacentNumbers(number.text)
	}
	return []string{text + "z", "0" + text}
}

// alternatives returns other values for a scalar field: its neighbors, and one that a sample has at the
// same path. A resolver that validates an enumeration accepts only the last.
func (c *checker) alternatives(f field) []*tree {
	if c.sampleScalars == nil {
		c.readSampleScalars()
	}
	for _, other := range c.sampleScalars[f.path.id()] {
		if f.isScalar() && other.key != f.normalKey() {
			return append(f.neighbors(), other.tree)
		}
	}
	return f.neighbors()
}

// maxSamplePaths limits the paths of checker.sampleScalars. Stored values are samples too, and may share no path.
const maxSamplePaths = 1 << 14

func (c *checker) readSampleScalars() {
	c.sampleScalars = make(map[pathID][]*datum)
	for _, v := range c.pool[:c.samples] {
		if c.ctx.Err() != nil {
			return
		}
		for _, s := range fieldsOf(v.bytes) {
			known := c.sampleScalars[s.path.id()]
			isNewPath := len(known) == 0 && len(c.sampleScalars) < maxSamplePaths
			if s.isScalar() && (isNewPath || (len(known) == 1 && known[0].key != s.normalKey())) {
				c.sampleScalars[s.path.id()] = append(known, newDatum(s.tree))
			}
		}
	}
}
