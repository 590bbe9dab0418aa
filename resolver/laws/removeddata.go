package laws

import (
	"fmt"
	"slices"
)

// No call can tell "drop the deleted tasks" from the same function with its condition inverted. Only the author can, so
// the upload shows what the function removes from the samples. It invents no values for the call that it shows.

// maxRemovalSamples limits the samples on which findRemovedData runs. The module's own come before stored values.
const maxRemovalSamples = 16

// findRemovedData describes data of a sample that merge3 removes although all its arguments have it, or returns "".
func (c *checker) findRemovedData(samples []value) string {
	if !c.opts.isMerge3() {
		return ""
	}
	samples = samples[:min(len(samples), maxRemovalSamples)]
	for i, base := range samples {
		if c.ctx.Err() != nil {
			break
		}
		if result, err := c.mergeEqualValues(base); err == nil {
			removed, hasNewPath := c.removedData(base, base, base, result)
			if hasNewPath {
				removed = c.withoutConversions(base, result, removed)
			}
			if len(removed) > 0 {
				return removalFinding(removed[0], base, base, base, result)
			}
		}
		if len(samples) < 3 {
			continue
		}
		// The function may have returned early for equal arguments.
		older, newer := samples[(i+1)%len(samples)], samples[(i+2)%len(samples)]
		if result, err := c.mergeInOrder(base, older, newer); err == nil {
			removed, hasNewPath := c.removedData(base, older, newer, result)
			if removed = withoutRepeated(base, removed); len(removed) > 0 && !hasNewPath {
				return removalFinding(removed[0], base, older, newer, result)
			}
		}
	}
	return ""
}

func removalFinding(d change, base, older, newer, result value) string {
	return fmt.Sprintf(removedData+"\n%s%s", d.at, threeWayExample(base, older, newer, result),
		"If the function removes this on purpose, no action is needed. Otherwise correct its condition, or a conflict will lose such data.")
}

// removedData returns the scalars that all three arguments have, and that the result has not kept, replaced or moved.
// hasNewPath reports whether the result has a field that no argument has, into which it may have converted them.
func (c *checker) removedData(base, older, newer, result value) (removed []change, hasNewPath bool) {
	after := allScalarsOf(result)
	if after == nil {
		return nil, false
	}
	arguments := []contents{allScalarsOf(base), allScalarsOf(older), allScalarsOf(newer)}
	isReplaced, isMoved := make(map[pathID]bool), make(map[string]bool)
	// hasCopy has the scalars of the result by the path of their object. After a rename, a value can have both names.
	hasCopy := make(map[scalarID]bool)
	for at, scalars := range after {
		hasNewPath = hasNewPath || !slices.ContainsFunc(arguments, func(in contents) bool { return in.has(scalars.path) })
		for d := range scalars.all {
			if !d.blank() && !scalars.path.isInArray() {
				hasCopy[scalarID{scalars.path.parent().id(), d.key}] = true
			}
			if !slices.ContainsFunc(arguments, func(in contents) bool { return in[at].has(d.key) }) {
				isReplaced[at], isMoved[d.key] = true, true
			}
		}
	}
	for at, scalars := range arguments[0].commonWith(arguments[1]).commonWith(arguments[2]) {
		for d := range scalars.all {
			// The encoder of a compiled module may omit zero values, but a script drops them only by a condition.
			mayBeOmitted := d.isNull() || (d.blank() && !c.opts.isScript())
			isKept := after[at].has(d.key) || hasCopy[scalarID{scalars.path.parent().id(), d.key}]
			if !isKept && !isReplaced[at] && !isMoved[d.key] && !mayBeOmitted {
				removed = append(removed, change{at: scalars.path, before: d})
			}
		}
	}
	slices.SortFunc(removed, change.compare)
	return removed, hasNewPath
}

// withoutRepeated leaves out the scalars that several elements of an array have in base. If two tasks are done, and
// each side reopens another one, all arguments have "done":true, and a right result does not.
func withoutRepeated(base value, list []change) []change {
	copies := make(map[scalarID]int)
	for _, f := range fieldsOf(base.bytes) {
		copies[f.id()]++
	}
	return slices.DeleteFunc(list, func(d change) bool { return copies[d.id()] > 1 })
}

// withoutConversions returns the first of the changes from v to out, its merge with itself, that is not a conversion.
func (c *checker) withoutConversions(v, out value, list []change) []change {
	// A conversion may rightly leave no trace of a zero value.
	list = slices.DeleteFunc(list, func(d change) bool { return d.before.blank() })
	list = representatives(c.groupChanges(v, out, list))
	for _, d := range list[:min(len(list), maxPaths)] {
		if !c.isMoved(v, out, d) && c.ctx.Err() == nil {
			return []change{d}
		}
	}
	return nil
}

// allScalarsOf is like contentsOf, but includes zero values.
func allScalarsOf(v value) contents {
	root, err := parseLarge(v.bytes)
	if err != nil || root.isScalar() {
		return nil
	}
	all := contents{}
	for _, f := range root.withFields() {
		if f.isScalar() {
			all.add(f.path, newDatum(f.tree))
		}
	}
	return all
}
