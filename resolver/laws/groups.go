package laws

import "cmp"

// Explaining a change takes calls of the resolver, and a conversion changes every record of a value. So the check puts
// the changes that the same code seems to have made into one group, and explains a few of each group:
//
//	books.b1.authors, books.b2.authors, ..., books.b900.authors    one group
//	books.b417.note                                                another
//
// The number of groups depends on the schema, and not on the number of records.

// maxFieldNames is the most fields of one type that a schema is expected to change in one way. More names than that
// are taken for the keys of a map, such as the products of a cart.
const maxFieldNames = 32

// traits are what the changes of a group have in common.
type traits struct {
	// name is the last part of the path, or empty for the keys of a map. Any other part may be the ID of a record.
	name  string
	depth int
	kind  byte

	isDropped, isDamaged bool
	// reappears is set if the result has gained the value at another path.
	reappears bool
	// hasParent is set if the result has the object around the field, and parentGrowth is the sign of the change of its
	// size. They tell a record that has lost the field from those that have converted it or are removed.
	hasParent    bool
	parentGrowth int
}

// group is a list of changes with the same traits.
type group struct {
	traits
	changes []change
}

// groupChanges groups some of the changes from in to out, and keeps their order.
func (c *checker) groupChanges(in, out value, list []change) (groups []group) {
	if len(list) == 0 || c.ctx.Err() != nil {
		return nil
	}
	all := c.traitsOf(in, out, list)
	unnamed := func(t traits) traits {
		t.name = ""
		return t
	}
	seen, names := make(map[traits]bool), make(map[traits]int)
	for _, t := range all {
		if !seen[t] {
			seen[t] = true
			names[unnamed(t)]++
		}
	}
	index := make(map[traits]int)
	for i, t := range all {
		if names[unnamed(t)] > maxFieldNames {
			t = unnamed(t)
		}
		if _, ok := index[t]; !ok {
			index[t] = len(groups)
			groups = append(groups, group{traits: t})
		}
		g := &groups[index[t]]
		g.changes = append(g.changes, list[i])
	}
	return groups
}

func (c *checker) traitsOf(in, out value, list []change) []traits {
	addedValues := make(map[string]bool)
	for _, f := range c.addedFields(in, out) {
		addedValues[f.normalKey()] = true
	}
	before, after := in.outline(), out.outline()
	all := make([]traits, len(list))
	for i, d := range list {
		parent, name := before.parents[d.at.id()], d.at.lastName()
		size, hasParent := after.sizes[parent.path]
		all[i] = traits{
			name: name, depth: parent.depth, kind: d.before.kind,
			isDropped: d.after == nil, isDamaged: d.after != nil && d.isLoss(), reappears: addedValues[d.before.key],
			hasParent: hasParent, parentGrowth: cmp.Compare(size, before.sizes[parent.path]),
		}
	}
	return all
}

// outline describes the objects and arrays of a value. Paths alone do not, because keys can have dots.
type outline struct {
	// sizes has the total number of members of the containers at each path.
	sizes map[pathID]int
	// parents has the container around each path.
	parents map[pathID]container
}

type container struct {
	path  pathID
	depth int
}

func (v value) outline() outline {
	o := outline{make(map[pathID]int), make(map[pathID]container)}
	root, err := parseLarge(v.bytes)
	if err != nil {
		return o
	}
	root.walk(path{}, func(t *tree, at path) {
		o.sizes[at.id()] += len(t.children)
		self := container{at.id(), o.parents[at.id()].depth + 1}
		for i := range t.children {
			o.parents[t.childPath(at, i).id()] = self
		}
	})
	return o
}

func (o outline) has(at path) bool {
	_, ok := o.parents[at.id()]
	return ok
}

// representatives returns the changes to explain: the first and the last of each group. A group of three is more
// likely made of separate objects than of records, so it is explained whole.
func representatives(groups []group) (list []change) {
	for _, g := range groups {
		if n := len(g.changes); n > 3 {
			list = append(list, g.changes[0], g.changes[n-1])
		} else {
			list = append(list, g.changes...)
		}
	}
	return list
}
