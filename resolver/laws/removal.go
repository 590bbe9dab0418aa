package laws

import (
	"iter"
	"slices"
)

// A resolver that has forgotten a field drops it whatever the data is. A resolver that removes a record on purpose has
// a reason in the data, and keeps the record if the reason is gone. So the check repeats its probe on variations of the
// value, and one variation that brings the data back shows that the removal is deliberate:
//
//	{"tasks":{"a":{"deleted":true}}}     gives  {"tasks":{}}
//	{"tasks":{"a":{"deleted":false}}}    gives  {"tasks":{"a":{"deleted":false}}}
//
// The data must come back in the same place. That the resolver keeps addresses.shipping, or a copy of the billing
// address under another name, says nothing about addresses.billing. variations.go has the variations.

// removal is a scalar that the current probe drops, alone or with a record around it.
type removal struct {
	c *checker
	d change
	// out is the result of the probe for v.
	v, out value
	// scalar is the field of v that d concerns. record is the outermost field around it that out lacks, or else the scalar.
	scalar, record field
	// examples are values in which to look for records that the resolver keeps.
	examples []value
	// maxSpentBytes is the value of checker.spentBytes at which the variations end.
	maxSpentBytes int
}

// removalOf describes d, which the current probe has made from v to out. The elements of an array share a path, so it
// repeats the probe without the other elements to see whether that of d is gone as a whole.
func (c *checker) removalOf(v, out value, d change) removal {
	r := removal{c: c, d: d, v: v, out: out, scalar: d.fieldIn(v), examples: slices.Concat([]value{out}, c.examples())}
	if alone := v.withoutOtherElements(r.scalar); !alone.sameBytes(v) {
		if aloneOut, err := c.selfMerge(alone); err == nil {
			r.v, r.out, r.scalar = alone, aloneOut, d.fieldIn(alone)
		}
	}
	r.record = missingAround(r.scalar, r.v, r.out)
	r.maxSpentBytes = c.spentBytes + budgetFor(len(r.v.bytes))
	return r
}

// examples returns the values of the merge that is being checked, and the samples.
func (c *checker) examples() []value {
	list := slices.Concat(c.mergedValues, c.pool[:c.samples])
	for _, sample := range c.opts.ownSamples {
		list = append(list, value{bytes: sample})
	}
	return list[:min(len(list), maxExamples)]
}

// missingAround returns the outermost field of v that contains f and that out lacks, or else f.
func missingAround(f field, v, out value) field {
	isKept := make(map[pathID]bool)
	for _, other := range fieldsOf(out.bytes) {
		if !other.isNull() {
			isKept[other.path.id()] = true
		}
	}
	for _, outer := range v.fieldsAround(f)[1:] {
		if !isKept[outer.path.id()] {
			return outer
		}
	}
	return f
}

// withoutOtherElements returns v with only the element that contains f in each array around f.
func (v value) withoutOtherElements(f field) value {
	if !f.path.isInArray() {
		return v
	}
	around := v.fieldsAround(f)
	for depth, inner := range around[1:] {
		if outer := around[depth]; outer.kind == '[' {
			outer.children = []*tree{inner.tree}
		}
	}
	return v.withField(around[0], around[0].tree)
}

// isRecord reports whether a whole object or array is gone.
func (r removal) isRecord() bool { return !r.record.isScalar() }

// isKeptIn reports whether a result has data in the place of the scalar.
func (r removal) isKeptIn(out value) bool { return contentsOf(out.bytes).has(r.d.at) }

// isKeptForNearValue tries only the variations of the scalar itself, which are few and often enough.
func (r removal) isKeptForNearValue() bool {
	r.record = r.scalar
	return r.isKeptIn(r.out) || r.isUndoneBy(r.nearValues)
}

// isDeliberate reports whether a variation of the record or of its surroundings brings the data back. It tries
// an excerpt of a large value first. That is not enough for a record, which may need others that the excerpt lacks.
func (r removal) isDeliberate() bool {
	excerpt, _ := r.v.excerpt([]change{r.d}) // it has a change, so it is valid
	if len(excerpt.bytes) < len(r.v.bytes)/2 {
		if out, err := r.c.selfMerge(excerpt); err == nil {
			small := r.c.removalOf(excerpt, out, r.d)
			if isUndone := small.isKeptIn(out) || small.isUndone(); isUndone || !r.isRecord() {
				return isUndone
			}
		}
	}
	return r.isUndone()
}

// isUndone is isDeliberate without an excerpt.
func (r removal) isUndone() bool {
	r.maxSpentBytes = r.c.spentBytes + budgetFor(len(r.v.bytes))
	// If the resolver omits empty collections, the outermost missing field is the collection, and the record is the next.
	const levels = 2
	missing := r.v.fieldsAround(r.scalar)[r.record.depth():]
	return r.isUndoneBy(r.earlierTime) || slices.ContainsFunc(missing[:min(len(missing), levels)], func(record field) bool {
		r.record = record
		variations := []iter.Seq[value]{r.exampleContents, r.extremeContents, r.withoutMarkers, r.withTargets, r.otherValues}
		return slices.ContainsFunc(variations, r.isUndoneBy) || r.followsName()
	})
}

const (
	// maxVariationCalls limits the calls for one kind of variation.
	maxVariationCalls = 32
	// maxVariations also counts those that need no call, because they are repeated or the probe does not apply.
	maxVariations = 4 * maxVariationCalls
)

// isUndoneBy reports whether the resolver keeps the data in one of the variations.
func (r removal) isUndoneBy(variations iter.Seq[value]) bool {
	if r.c.ctx.Err() != nil {
		return false
	}
	start, made := r.c.merges, 0
	tried := map[valuesKey]bool{key([]value{r.v}): true}
	for v := range variations {
		made++
		if made > maxVariations || r.c.merges-start >= maxVariationCalls || r.c.spentBytes > r.maxSpentBytes || r.c.ctx.Err() != nil {
			break
		}
		id := key([]value{v})
		if tried[id] {
			continue
		}
		tried[id] = true
		out, err := r.c.selfMerge(v)
		if isExhausted(err) {
			break
		}
		if err == nil && (r.isKeptIn(out) || r.isRecordKept(v, out)) {
			return true
		}
	}
	return false
}

// isRecordKept judges a variation whose result lacks the scalar. If the record is back, the scalar may have been the
// reason for its removal, as "deleted":true is. But the resolver may also remove some records, and forget a field of all.
func (r removal) isRecordKept(v, out value) bool {
	isTooDeep := contentsOf(v.bytes) == nil
	if !r.isRecord() || !out.hasField(r.record.path) || isTooDeep {
		return false
	}
	if restored := r.withScalarRestored(v); !restored.sameBytes(v) {
		var err error
		v = restored
		if out, err = r.c.selfMerge(v); err != nil || !out.hasField(r.record.path) || r.isKeptIn(out) {
			return true
		}
	}
	return r.c.isMoved(v, out, r.d) || r.c.removalOf(v, out, r.d).isKeptForNearValue()
}

// withScalarRestored returns a variation with the original member of the record that is or contains the scalar.
func (r removal) withScalarRestored(v value) value {
	if r.record.kind == '[' {
		return v.withField(r.record, r.record.tree)
	}
	parent, i := v.parentOf(r.record)
	varied, member := parent.children[i], r.scalar.indexes()[r.record.depth()]
	varied.set(r.record.fields[member], r.record.children[member])
	return v.withField(r.record, varied)
}

// followsName reports whether the resolver keeps the record under some new names and drops it under others, as it does
// if the names are dates. A resolver that forgets a field treats all new names alike.
func (r removal) followsName() bool {
	if r.c.ctx.Err() != nil {
		return false
	}
	parent, i := r.v.parentOf(r.record)
	if parent.kind != '{' {
		return false
	}
	name := &tree{kind: '"', text: parent.fields[i]}
	if !r.isRecord() && name.extremes() == nil {
		return false // the name of a single field belongs to the schema, unless it is a date or a number
	}
	var isKept, isDropped bool
	for _, other := range slices.Concat(name.neighbors(), name.extremes()) {
		if slices.Contains(parent.fields, other.text) || r.c.spentBytes > r.maxSpentBytes {
			continue
		}
		parent.fields[i] = other.text
		out, err := r.c.selfMerge(r.v.withField(parent, parent.tree))
		if err != nil {
			continue
		}
		if out.hasField(parent.childPath(parent.path, i)) {
			isKept = true
		} else {
			isDropped = true
		}
	}
	return isKept && isDropped
}

// isRemovedForPivot reports whether the witness has dropped a whole record on purpose, and has its pivot in that record.
// No variation can bring back an arrow whose ends the probe changes, so this takes probes that leave the record alone.
func (c *checker) isRemovedForPivot(v value, w witness) bool {
	d := w.change
	record := missingAround(d.fieldIn(v), v, w.out)
	hasPivot := w.probe.older.isInside(record.path) || w.probe.newer.isInside(record.path)
	if d.after != nil || record.isScalar() || !hasPivot {
		return false
	}
	_, older, newer, _ := w.probe.arguments(v) // the probe has run on v
	dropsInventedRecord := func(p probe) bool {
		return slices.ContainsFunc([]value{older, newer}, func(side value) bool {
			out, err := c.runProbe(p, side)
			return err == nil && !out.hasField(record.path)
		})
	}
	keeps := func(out value) bool { return contentsOf(out.bytes).has(d.at) }
	if out, err := c.mergeEqualValues(v); err == nil && keeps(out) && dropsInventedRecord(probe{kind: equalValues}) {
		return true
	}
	outside := slices.DeleteFunc(pivotsNear(v, record), func(p pivot) bool { return p.path.isInside(record.path) })
	p, out, ok := c.firstAccepted(v, outside)
	switch {
	case !ok:
		return false
	case keeps(out):
		return dropsInventedRecord(p)
	}
	defer c.use(p)()
	return c.unexplained(v, out, d) == nil
}
