package laws

import "slices"

// Most conversions only rename or move fields, and one call can clear all of those. It repeats a merge with a new
// value in one field of each group, and the result must follow:
//
//	{"n":1,"author":"ann"}     gives  {"visits":1,"by":"ann"}
//	{"n":2,"author":"annz"}    gives  {"visits":2,"by":"annz"}

// scalarID identifies the scalars that have one path and one normal key.
type scalarID struct {
	path pathID
	key  string
}

func (d change) id() scalarID { return scalarID{d.at.id(), d.before.key} }

// replacements has new values for some scalars.
type replacements map[scalarID]*tree

// apply returns v with the new values.
func (r replacements) apply(v value) value {
	root, err := parseLarge(v.bytes)
	if err != nil {
		return v // a delete
	}
	root.walk(path{}, func(t *tree, at path) {
		for i, child := range t.children {
			if other := r[scalarID{t.childPath(at, i).id(), child.normalKey()}]; other != nil {
				t.children[i] = other
			}
		}
	})
	v.bytes = root.append(nil)
	return v
}

// maxRenames limits the groups that one call can clear, because each may have to step over the values of all others.
const maxRenames = 256

// replacementsFor chooses a new value for the first change of each group that may be a rename. The values differ
// from each other and from the old ones, so that one field cannot clear another.
func replacementsFor(groups []group) replacements {
	taken := make(map[string]bool)
	for _, g := range groups {
		taken[g.changes[0].before.key] = true
	}
	r, tried := replacements{}, 0
	for _, g := range groups {
		if !g.isDropped || !g.reappears || tried == maxRenames {
			continue
		}
		tried++
		other := g.changes[0].before.tree
		for range min(len(taken), 2*maxRenames) { // there may be no free value, as for a second boolean
			other = &tree{kind: other.kind, text: other.next()}
			if key := other.normalKey(); !taken[key] {
				taken[key] = true
				r[g.changes[0].id()] = other
				break
			}
		}
	}
	return r
}

// splitRenames separates the groups that a merge has only renamed from the rest. out is the result of that merge, and
// mergeWith repeats it with new values in all its arguments.
func splitRenames(groups []group, out value, mergeWith func(replacements) (value, error)) (renamed, rest []group) {
	r := replacementsFor(groups)
	if len(r) == 0 {
		return nil, groups
	}
	again, err := mergeWith(r)
	if err != nil {
		return nil, groups
	}
	gains := make(map[scalarID]int)
	for _, f := range fieldsOf(again.bytes) {
		gains[f.id()]++
	}
	for _, f := range fieldsOf(out.bytes) {
		gains[f.id()]--
	}
	gainedAt := make(map[string][]pathID)
	for id, gain := range gains {
		if gain > 0 {
			gainedAt[id.key] = append(gainedAt[id.key], id.path)
		}
	}
	hasFollowed := func(old scalarID, newKey string) bool {
		return slices.ContainsFunc(gainedAt[newKey], func(at pathID) bool { return gains[scalarID{at, old.key}] < 0 })
	}
	for _, g := range groups {
		if old := g.changes[0].id(); r[old] != nil && hasFollowed(old, r[old].normalKey()) {
			renamed = append(renamed, g)
		} else {
			rest = append(rest, g)
		}
	}
	return renamed, rest
}

// splitRenamesOfMerge is splitRenames for the suspects of one side of a real merge. Unlike a probe, that merge is known to
// get past the resolver's early returns.
func (c *checker) splitRenamesOfMerge(ancestor *value, inputs []value, result value, groups []group) (renamed, rest []group) {
	return splitRenames(groups, result, func(r replacements) (value, error) {
		sides := make([]value, len(inputs))
		for i, v := range inputs {
			sides[i] = r.apply(v)
		}
		if ancestor == nil {
			return c.run(nil, sides)
		}
		return c.run(new(r.apply(*ancestor)), sides)
	})
}
