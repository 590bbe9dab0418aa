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
	// path has the form that contents uses, and position the form that tree.at takes.
	path     string
	position []int
}

// fieldsOf returns the fields of a JSON object or array in preorder, or nil for any other value.
func fieldsOf(b []byte) (out []field) {
	root, err := parseLarge(b)
	if err != nil {
		return nil
	}
	var walk func(parent field)
	walk = func(parent field) {
		for i, child := range parent.children {
			f := field{child, parent.childPath(parent.path, i), append(slices.Clone(parent.position), i)}
			out = append(out, f)
			walk(f)
		}
	}
	walk(field{tree: root})
	return out
}

// containersOf returns the objects and arrays of v in preorder. The first is v itself.
func containersOf(v value) []field {
	root, err := parseLarge(v.bytes)
	if err != nil {
		return nil
	}
	all := slices.Concat([]field{{tree: root}}, fieldsOf(v.bytes))
	return slices.DeleteFunc(all, field.isScalar)
}

// fieldsAround returns a new copy of v, and of its fields on the way to the position of f. The index of each is its depth.
func (v value) fieldsAround(f field) []field {
	root, _ := parseLarge(v.bytes) // it has a field, so it is valid
	list := []field{{tree: root}}
	for depth, i := range f.position {
		outer := list[depth]
		list = append(list, field{outer.children[i], outer.childPath(outer.path, i), f.position[:depth+1]})
	}
	return list
}

// parentOf returns a new copy of the object or array of v that has a member in the position of f, and the index of that member.
func (v value) parentOf(f field) (parent field, index int) {
	last := len(f.position) - 1
	return v.fieldsAround(f)[last], f.position[last]
}

// contains reports whether inner is f or a part of it.
func (f field) contains(inner field) bool { return sharedDepth(f, inner) == len(f.position) }

// hasPath reports whether a path leads into f.
func (f field) hasPath(path string) bool {
	return strings.HasPrefix(path, f.path+".") || strings.HasPrefix(path, f.path+"[]")
}

// hasField reports whether v has a field other than null at a path.
func (v value) hasField(path string) bool {
	return slices.ContainsFunc(fieldsOf(v.bytes), func(f field) bool { return f.path == path && (f.kind != 'v' || f.text != "null") })
}

// set replaces or adds a member of an object.
func (t *tree) set(name string, member *tree) {
	if i := slices.Index(t.fields, name); i >= 0 {
		t.children[i] = member
		return
	}
	t.fields, t.children = append(t.fields, name), append(t.children, member)
}

func (t *tree) isScalar() bool { return t.kind != '{' && t.kind != '[' }

func (t *tree) isFloat() bool { return t.kind == '0' && strings.ContainsAny(t.text, ".eE") }

// valuesAt returns the sorted normal keys of all fields of v that have this path.
func (v value) valuesAt(path string) (keys []string) {
	for _, f := range fieldsOf(v.bytes) {
		if f.path == path {
			keys = append(keys, f.normalKey())
		}
	}
	slices.Sort(keys)
	return keys
}

// withField returns v with its field f replaced, or removed if replacement is nil. The whole value can only be replaced.
func (v value) withField(f field, replacement *tree) value {
	if len(f.position) == 0 {
		v.bytes = replacement.append(nil)
		return v
	}
	root, _ := parseLarge(v.bytes) // it has a field, so it is valid
	last := len(f.position) - 1
	parent := root.at(f.position[:last])
	if replacement == nil {
		parent.drop(f.position[last])
	} else {
		parent.children[f.position[last]] = replacement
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
		c.sampleScalars = make(map[string][]*tree)
		for _, v := range c.pool[:c.samples] {
			for _, s := range fieldsOf(v.bytes) {
				known := c.sampleScalars[s.path]
				isWanted := len(known) == 0 || (len(known) == 1 && known[0].normalKey() != s.normalKey())
				if s.isScalar() && isWanted {
					c.sampleScalars[s.path] = append(known, s.tree)
				}
			}
		}
	}
	for _, other := range c.sampleScalars[f.path] {
		if f.isScalar() && other.normalKey() != f.normalKey() {
			return append(f.neighbors(), other)
		}
	}
	return f.neighbors()
}
