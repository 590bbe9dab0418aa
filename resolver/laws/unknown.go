package laws

import (
	"fmt"
	"slices"

	"dynamo/resolver"
)

// unknownField is a name that no resolver knows.
const unknownField = "some_new_field"

// findDroppedUnknownField describes an object in which merge3 drops the fields that it does not know, or returns "".
func (c *checker) findDroppedUnknownField(bases []value) string {
	if !c.opts.isMerge3() {
		return ""
	}
	tested := make(map[string]bool)
	for _, v := range bases {
		for _, f := range fieldsOf(v.bytes) {
			isFirstMember := f.position[len(f.position)-1] == 0
			if !isFirstMember || c.isGuardedByEngine(f) || tested[f.path] || len(tested) == 2*maxPaths {
				continue
			}
			tested[f.path] = true
			if in, out, drops := c.dropsUnknownBeside(v, f); drops {
				return fmt.Sprintf("the merge drops fields that it does not know, such as %s\n%s%s", unknownField, threeWayExample(in, in, in, out),
					"Nodes do not merge such a value, and a strict keyspace refuses it. Copy unknown fields to the result, or return an error for them "+
						"(with serde, use deny_unknown_fields).")
			}
		}
	}
	return ""
}

// isGuardedByEngine reports whether f is a top-level field of a script's value. The JavaScript engine sees which
// of these a script reads, and returns an error if a merge drops another one.
func (c *checker) isGuardedByEngine(f field) bool {
	return c.opts.Features&resolver.FeatureInterpreter != 0 && len(f.position) == 1
}

// dropsUnknownBeside adds an unknown field to the object that contains f, and reports whether the resolver
// ignores it. It also returns the new value and its merge. The field is a copy of f, because the object may be a map.
func (c *checker) dropsUnknownBeside(v value, f field) (in, out value, drops bool) {
	root, _ := parseLarge(v.bytes) // it has a field, so it is valid
	parent := root.at(f.position[:len(f.position)-1])
	if parent.kind != '{' {
		return in, out, false
	}
	member := f.clone()
	if !slices.ContainsFunc(member.nodes(), func(t *tree) bool { return !t.blank() }) {
		member = &tree{kind: '0', text: "1"} // a merge may omit a zero value
	}
	parent.fields = append(parent.fields, unknownField)
	parent.children = append(parent.children, member)
	in = v
	in.bytes = root.append(nil)
	out, err := c.selfMerge(in)
	if err != nil {
		return in, out, false
	}
	without, err := c.selfMerge(v)
	return in, out, err == nil && without.sameBytes(out)
}

// isUnknown reports whether merge3 treats f like a field that it does not know. out is the merge of v
// with itself, and lacks f.
func (c *checker) isUnknown(v, out value, f field) bool {
	hasField := func(sample []byte) bool { return contentsOf(sample)[f.path] != nil }
	if !c.opts.isMerge3() || c.isGuardedByEngine(f) || slices.ContainsFunc(c.opts.ownSamples, hasField) {
		return false
	}
	without, err := c.selfMerge(v.withField(f, nil))
	if err != nil || !without.sameBytes(out) {
		return false
	}
	// The unknown field may be f, or an object or array around it.
	return slices.ContainsFunc(fieldsOf(v.bytes), func(outer field) bool {
		if sharedDepth(outer, f) < len(outer.position) {
			return false
		}
		_, _, drops := c.dropsUnknownBeside(v, outer)
		return drops
	})
}
