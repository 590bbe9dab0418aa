package laws

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// The check finds lost data by merging a value with itself. Many functions return early if two arguments are
// equal, at the top or for each element, so that call alone may never reach the code that loses the data.
// A probe therefore also merges two sides that differ from the value in a pivot, which is any other field:
//
//	base    {"minutes":10,"owner":"ann"}
//	older   {"minutes":11,"owner":"ann"}
//	newer   {"minutes":12,"owner":"ann"}
//	result  {"minutes":13}                   owner is lost
//
// The new values of a pivot are invented. The resolver may refuse them, or rightly remove another field because
// of them, so one probe proves nothing. hidden.go has the rules by which several probes do.

// probeKind says how a probe makes the arguments of a merge from one value.
type probeKind int

const (
	// equalValues passes the value as all arguments.
	equalValues probeKind = iota
	// equalCreations passes the value as both sides of a new key. It invents nothing.
	equalCreations
	// namedPivots changes the field probe.older on one side, and probe.newer on the other.
	namedPivots
	// pivotInEachObject changes one field of every object, which gets past the early returns of all levels in one call.
	pivotInEachObject
	// pivotOutsideArrays is the same without the objects in arrays, which not every resolver can merge.
	pivotOutsideArrays
)

// probe is a merge of one value in which the resolver should keep all fields but the pivots.
type probe struct {
	kind probeKind
	// older and newer are usually equal.
	older, newer path
	// isOptional is set if some elements of an array may lack the pivot. Otherwise the probe fails, because it
	// would not reach the merge of these elements.
	isOptional bool
}

func pivotProbe(at path) probe { return probe{kind: namedPivots, older: at, newer: at} }

func (p probe) hasPivot(at path) bool {
	return p.kind == namedPivots && (at.is(p.older) || at.is(p.newer))
}

// String completes a sentence about the result of the probe.
func (p probe) String() string {
	switch {
	case p.kind == equalValues:
		return ""
	case p.kind == equalCreations:
		return " if two clients create the value"
	case p.older.is(p.newer):
		return " if two clients change " + p.older.String()
	}
	return " if one client changes " + p.older.String() + " and another " + p.newer.String()
}

var errNoPivot = errors.New("laws: the value has no field that the probe can change")

// arguments returns the arguments of the probe for v. It is not for equalValues.
func (p probe) arguments(v value) (base, older, newer value, err error) {
	older, newer = v, v
	older.timeMs = v.timeMs + 1
	newer.timeMs = v.timeMs + 2
	if p.kind == equalCreations {
		return value{deleted: true}, older, newer, nil
	}
	root, err := parseLarge(v.bytes)
	if err != nil {
		return base, older, newer, err
	}
	olderPivots := p.pivotsIn(root, p.older)
	newerPivots := p.pivotsIn(root, p.newer)
	if len(olderPivots) == 0 || len(newerPivots) == 0 {
		return base, older, newer, errNoPivot
	}
	for _, pivot := range olderPivots {
		pivot.text = pivot.next()
	}
	older.bytes = root.append(nil)
	if !p.older.is(p.newer) {
		root, _ = parseLarge(v.bytes) // newer starts from the base again
		newerPivots = p.pivotsIn(root, p.newer)
	}
	for _, pivot := range newerPivots {
		pivot.text = pivot.next()
	}
	newer.bytes = root.append(nil)
	return v, older, newer, nil
}

// pivotsIn returns the scalars of root that one side of the probe changes, at most one in each object or array.
func (p probe) pivotsIn(root *tree, named path) (pivots []*tree) {
	parents := make(map[pathID]bool) // the paths of the containers that have a pivot
	others := make(map[pathID]bool)
	root.walk(path{}, func(container *tree, at path) {
		if p.kind == pivotOutsideArrays && (container.kind == '[' || at.isInArray()) {
			return
		}
		var best *tree
		bestRank := rankUnusable
		for i, child := range container.children {
			childPath := container.childPath(at, i)
			if p.kind == namedPivots && !childPath.is(named) {
				continue
			}
			rank := rankOf(child, childPath)
			// A boolean has only one other value, so both sides would be equal. The scalars of an array are like IDs.
			isUsable := rank != rankBoolean || !p.older.is(p.newer)
			isWanted := p.kind == namedPivots || container.kind == '{'
			if isUsable && isWanted && rank < bestRank {
				best, bestRank = child, rank
			}
		}
		if best == nil {
			others[at.id()] = true
			return
		}
		parents[at.id()] = true
		pivots = append(pivots, best)
	})
	for at := range parents {
		if p.kind == namedPivots && !p.isOptional && others[at] {
			return nil
		}
	}
	return pivots
}

// walk calls visit for t and each object and array in it, with their paths.
func (t *tree) walk(at path, visit func(container *tree, at path)) {
	if t.isScalar() {
		return
	}
	visit(t, at)
	for i, child := range t.children {
		if !child.isScalar() {
			child.walk(t.childPath(at, i), visit)
		}
	}
}

// next returns the text of another value for a pivot. A number moves away from zero, because resolvers
// remove or refuse quantities that are not positive.
func (t *tree) next() string {
	neighbors := t.neighbors()
	switch {
	case len(neighbors) == 0: // a text such as "1e5"
		return t.text + "0"
	case strings.HasPrefix(t.text, "-"):
		return neighbors[len(neighbors)-1].text
	}
	return neighbors[0].text
}

// pivotRank orders fields by how likely a resolver accepts another value for them, and merges it like the first.
type pivotRank int

const (
	rankNumber pivotRank = iota
	rankText
	rankIdentifier
	rankBoolean
	rankUnusable
)

func rankOf(t *tree, at path) pivotRank {
	switch {
	case !t.isScalar() || t.isNull():
		return rankUnusable
	case t.kind == 'v':
		return rankBoolean
	case t.kind == '0' && (len(t.text) > maxExactDigits || strings.ContainsAny(t.text, "eE")): // its neighbor may be the same float64
		return rankUnusable
	case looksLikeIdentifier(at):
		return rankIdentifier
	case t.kind == '0':
		return rankNumber
	}
	return rankText
}

// looksLikeIdentifier guesses from its name whether a field identifies its object or the object's schema.
func looksLikeIdentifier(at path) bool {
	name := at.lastName()
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(name, suffix) }
	return slices.ContainsFunc([]string{"Id", "ID", "_id", "[]"}, hasSuffix) ||
		slices.Contains([]string{"id", "uuid", "key", "sku", "type", "kind", "schema", "version", "v"}, strings.ToLower(name))
}

// pivot is a field that a probe can change.
type pivot struct {
	path path
	rank pivotRank
	// depth is the number of objects and arrays that the pivot shares with the field under test.
	depth int
	// order is the index of the field in its value.
	order int
}

// pivotsNear returns one pivot for each path of v but that of f. Those next to f come first, because they
// get past the most early returns on the way to f.
func pivotsNear(v value, f field) (pivots []pivot) {
	compare := func(a, b pivot) int {
		return cmp.Or(cmp.Compare(b.depth, a.depth), cmp.Compare(a.path.arrays(), b.path.arrays()), cmp.Compare(a.rank, b.rank), cmp.Compare(a.order, b.order))
	}
	index := make(map[pathID]int)
	for order, other := range fieldsOf(v.bytes) {
		rank := rankOf(other.tree, other.path)
		if rank == rankUnusable || other.path.is(f.path) {
			continue
		}
		p := pivot{other.path, rank, sharedDepth(f, other), order}
		if i, ok := index[p.path.id()]; !ok {
			index[p.path.id()] = len(pivots)
			pivots = append(pivots, p)
		} else if compare(p, pivots[i]) < 0 {
			pivots[i] = p
		}
	}
	slices.SortFunc(pivots, compare)
	return pivots
}

// maxNamedProbes limits the pivots that are tried for one purpose.
const maxNamedProbes = 4

// probesOf returns a probe for each of the first pivots. The last has two pivots, for a resolver that refuses
// two changes of the same field, and for booleans.
func probesOf(pivots []pivot) (probes []probe) {
	for _, p := range pivots {
		if p.rank != rankBoolean && len(probes) < maxNamedProbes {
			probes = append(probes, pivotProbe(p.path))
		}
	}
	if len(pivots) >= 2 {
		probes = append(probes, probe{kind: namedPivots, older: pivots[0].path, newer: pivots[1].path})
	}
	return probes
}

// probeBeside returns the first probe with a pivot near f that the resolver accepts for v, and its result.
func (c *checker) probeBeside(v value, f field) (_ probe, out value, ok bool) {
	return c.firstAccepted(v, pivotsNear(v, f))
}

func (c *checker) firstAccepted(v value, pivots []pivot) (_ probe, out value, ok bool) {
	if !c.opts.canHideChanges() {
		return probe{}, value{}, false
	}
	for _, p := range probesOf(pivots) {
		out, err := c.runProbe(p, v)
		if isExhausted(err) {
			break
		}
		if err == nil && contentsOf(out.bytes) != nil && !p.changesIdentifier(v, out) {
			return p, out, true
		}
	}
	return probe{}, value{}, false
}

// changesIdentifier reports whether the resolver tells the elements of an array apart by a pivot, given the result for v.
// Both sides have then added new elements, which the resolver may copy without merging them.
func (p probe) changesIdentifier(v, out value) bool {
	return p.older.isInArray() && len(out.valuesAt(p.older)) > len(v.valuesAt(p.older))
}

// runProbe merges v as p describes.
func (c *checker) runProbe(p probe, v value) (value, error) {
	if p.kind == equalValues {
		return c.mergeEqualValues(v)
	}
	if err := c.ctx.Err(); err != nil {
		return value{}, err
	}
	t, err := c.probeCase(p, v)
	if err != nil {
		return value{}, err
	}
	wasInventing := c.inventing
	c.inventing = true // see recordCall
	defer func() { c.inventing = wasInventing }()
	return c.run(t.ancestor, t.inputs)
}

// probeCase returns the call that a probe other than equalValues makes.
func (c *checker) probeCase(p probe, v value) (testCase, error) {
	base, older, newer, err := p.arguments(v)
	t := testCase{equation: equation{f(leaf(0), leaf(1)), leaf(0)}, inputs: []value{older, newer}}
	if !c.opts.ignoresAncestor() {
		t.ancestor = &base
	}
	return t, err
}

func (c *checker) mergeEqualValues(v value) (value, error) {
	if c.opts.isMerge3() {
		v.timeMs = 0 // makes the adapter call the function although no side has changed
		out, err := c.run(&v, []value{v, v})
		if err != nil {
			c.noteFailedSelfMerge(v, err)
		}
		return out, err
	}
	// One copy gets an extra space, which gets past an early return for identical bytes.
	w := v
	w.bytes = slices.Concat(v.bytes[:1], []byte(" "), v.bytes[1:])
	out, err := c.run(nil, []value{v, w})
	if err != nil {
		out, err = c.run(nil, []value{v, v})
	}
	return out, err
}

// selfMerge runs the current probe on v.
func (c *checker) selfMerge(v value) (value, error) { return c.runProbe(c.probe, v) }

// use makes p the current probe until the returned function is called.
func (c *checker) use(p probe) (restore func()) {
	previous := c.probe
	c.probe = p
	return func() { c.probe = previous }
}
