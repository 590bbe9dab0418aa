package laws

import "slices"

// threeWayProbes is the number of pairs of samples on which probeThreeWay runs.
const threeWayProbes = 16

// ThreeWay reports whether the laws for merges with an ancestor were tested and hold. It is false
// for a module that disregards the ancestor, whether it declares so or not: such a module may be
// lawful, but it undoes changes that only one side made.
func (r Report) ThreeWay() bool {
	return r.Violation == nil && r.Outcome != Untested && r.changesKept > 0 && r.changesUndone == 0 &&
		!slices.Contains(r.failingCalls(), callAncestor)
}

// probeThreeWay records whether a change made by only one side survives a merge. It tries a change
// from x to y and a change from y to x. A module that ignores the ancestor returns the same result
// for both, so it undoes one of them.
func (c *checker) probeThreeWay(x, y value) {
	for _, change := range [][2]value{{x, y}, {y, x}} {
		from, to := change[0], change[1]
		got, err := c.run(&from, []value{to, from})
		if err != nil {
			return
		}
		if got.sameBytes(to) || sameJSON(got.bytes, to.bytes) {
			continue
		}
		normalized, err := c.run(nil, []value{to, to})
		if err != nil {
			return
		}
		if !got.sameBytes(normalized) {
			c.report.changesUndone++
			return
		}
	}
	c.report.changesKept++
}

// probeUseOfAncestor sets Report.UsesAncestor if the merge of a and o has another result with the ancestor a than
// result, which it has with the ancestor o. Unlike probeThreeWay, it also sees invented values, so the samples need
// not differ in the fields that are merged three ways.
func (c *checker) probeUseOfAncestor(a, o, result value) {
	if c.report.UsesAncestor || c.opts.Quick {
		return
	}
	other, err := c.run(&a, []value{a, o})
	c.report.UsesAncestor = err == nil && !other.sameBytes(result)
}

// checkThreeWayDeletes tests merges of a value and a delete with an ancestor.
func (c *checker) checkThreeWayDeletes() *Violation {
	ab, ba := f(leaf(0), leaf(1)), f(leaf(1), leaf(0))
	for n := range min(c.samples*(c.samples-1), (c.opts.Rounds+3)/4) {
		if c.timedOut() {
			return nil
		}
		ancestor, v := c.pool[n%c.samples], c.pool[(n+1+n/c.samples)%c.samples]
		// Cycle through deletes whose timestamp is before, equal to and after that of the value.
		deleted := value{deleted: true, timeMs: v.timeMs - 1 + uint64(n%3)}
		for _, q := range []equation{{ba, ab}, {ab, ab}} {
			t := testCase{equation: q, inputs: []value{v, deleted}, ancestor: &ancestor}
			if broken := c.checkEquation(t, c.test); broken != nil {
				return c.shrink(*broken).violation()
			}
		}
	}
	if c.opts.Deletes || !c.report.ThreeWay() {
		return nil // a module with dynamo_wants_deleted may let values win over deletes
	}
	return c.checkOneSidedDelete()
}

// checkOneSidedDelete tests that a delete has an effect if the other side changed nothing. A module
// may apply the delete by emptying the value, which does not change a sample that is already empty.
// The law is therefore broken only if every sample comes back unchanged.
func (c *checker) checkOneSidedDelete() *Violation {
	var longest testCase
	for _, v := range c.pool[:c.samples] {
		deleted := value{deleted: true, timeMs: v.timeMs + 1}
		got, err := c.run(&v, []value{deleted, v})
		if err != nil || (!got.sameBytes(v) && !sameJSON(got.bytes, v.bytes)) {
			return nil
		}
		if len(got.bytes) >= len(longest.l.bytes) {
			longest = testCase{oneSided: true, inputs: []value{deleted}, ancestor: &v, l: got, r: deleted}
		}
	}
	return longest.violation()
}
