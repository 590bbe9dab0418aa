package laws

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"dynamo/resolver"
)

const (
	// racesPerRound times Options.Rounds is the maximum number of races (pairs of concurrent
	// operations) that a check tests.
	racesPerRound = 4
	// raceEvidence is the maximum number of races in a report's evidence.
	raceEvidence = 4
	// operationTimeMs is the time of the first sample operation. It is later than every sample.
	operationTimeMs = 1_700_000_000_000
)

// errUnchanged marks a race in which an operation has no effect, so that nothing needs merging.
var errUnchanged = errors.New("laws: the operation does not change the value")

// step is a sample operation as one client sends it.
type step struct {
	Operation
	id     string
	timeMs uint64
}

// race is one test of the law InTurn: two clients send p and q concurrently.
type race struct {
	base value // deleted if the key has no value
	p, q step

	a, b   value // the results of p and of q on base
	merged value
	pq, qp value // the results of running both operations, in each order
}

func newRace(base value, p, q Operation) race {
	return race{base: base, p: step{p, "check-a/1", operationTimeMs + 1}, q: step{q, "check-b/1", operationTimeMs + 2}}
}

// apply runs one operation on v.
func (c *checker) apply(v value, s step) (value, error) {
	resp, err := c.opts.Update(c.ctx, resolver.UpdateRequest{
		Value:     resolver.Sibling{Value: bytes.Clone(v.bytes), ContentType: v.ctype, TimeMs: v.timeMs, Deleted: v.deleted},
		Operation: bytes.Clone(s.Body), ContentType: cmp.Or(s.ContentType, jsonType), TimeMs: s.timeMs, ID: s.id,
	})
	c.recordCall(callUpdate, err)
	switch {
	case err != nil:
		return value{}, fmt.Errorf("update: %w", err)
	case resp.Status == resolver.StatusKeep:
		return v, nil
	case resp.Status == resolver.StatusDeleted:
		return value{deleted: true, timeMs: s.timeMs}, nil
	case resp.Status == resolver.StatusValue:
		return value{bytes: append([]byte{}, resp.Payload...), ctype: cmp.Or(resp.ContentType, v.ctype, jsonType), timeMs: s.timeMs}, nil
	}
	return value{}, fmt.Errorf("update: unexpected status %d", resp.Status)
}

// withCreatedValues returns values plus the result of each sample operation on a new key. An
// operation that removes an item can then be tested even if no sample value contains that item.
func (c *checker) withCreatedValues(values []value) []value {
	values = slices.Clone(values)
	for i, op := range c.opts.Operations {
		if c.searchCtx.Err() != nil {
			break
		}
		v, err := c.apply(value{deleted: true}, step{op, fmt.Sprintf("check-%d/1", i), operationTimeMs})
		if err == nil && !v.deleted && !slices.ContainsFunc(values, v.sameBytes) {
			values = append(values, v)
		}
	}
	return values
}

// races returns every pair of operations on every base, or a selection if there are too many.
// The selection begins with each operation against itself, which exposes the most common faults.
func (c *checker) races(bases []value) []race {
	ops := c.opts.Operations
	var same, mixed [][2]int
	for i := range ops {
		same = append(same, [2]int{i, i})
		for j := range i {
			mixed = append(mixed, [2]int{j, i})
		}
	}
	c.rng.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
	pairs := slices.Concat(same, mixed)
	out := make([]race, min(len(pairs)*len(bases), racesPerRound*c.opts.Rounds))
	for n := range out {
		pass, i := n/len(pairs), n%len(pairs)
		out[n] = newRace(bases[(pass+i)%len(bases)], ops[pairs[i][0]], ops[pairs[i][1]])
	}
	return out
}

// checkOperations tests that the update function is deterministic and keeps the law InTurn.
func (c *checker) checkOperations() *Violation {
	bases := append([]value{{deleted: true}}, c.withCreatedValues(c.pool[:c.samples])...)
	for _, r := range c.races(bases) {
		if c.timedOut() {
			return nil
		}
		holds, err := c.runRace(&r)
		if errors.Is(err, errUnchanged) {
			continue
		}
		if err != nil {
			c.countSkipped(err)
			continue
		}
		if v := c.repeatUpdate(r.base, r.p, r.a); v != nil {
			return v
		}
		if !holds {
			if v := c.confirmRace(r); v != nil {
				return v
			}
			continue
		}
		c.report.Tested++
		c.report.Laws[InTurn]++
		if c.report.Laws[InTurn] <= raceEvidence {
			c.addEvidence(r.equation(), c.opts.Evidence)
		}
	}
	return nil
}

// runRace fills in the results of r and reports whether the law holds.
func (c *checker) runRace(r *race) (holds bool, err error) {
	if r.a, err = c.apply(r.base, r.p); err != nil {
		return false, err
	}
	if r.b, err = c.apply(r.base, r.q); err != nil {
		return false, err
	}
	if r.a.sameBytes(r.base) || r.b.sameBytes(r.base) {
		return false, errUnchanged
	}
	if r.merged, err = c.mergeResults(*r); err != nil {
		return false, err
	}
	// A module may refuse the second operation, as in "take one if there is one". That order has
	// no result to compare with, so the race does not count.
	if r.pq, err = c.apply(r.a, r.q); err != nil {
		return false, err
	}
	if r.qp, err = c.apply(r.b, r.p); err != nil {
		return false, err
	}
	return r.merged.sameBytes(r.pq) || r.merged.sameBytes(r.qp) ||
		(c.opts.Features&resolver.FeatureFieldByField != 0 && matchesByField(r.merged, r.pq, r.qp)), nil
}

// mergeResults merges the results of two concurrent operations as a node would.
func (c *checker) mergeResults(r race) (value, error) {
	switch {
	case r.a.deleted && r.b.deleted, c.opts.ignoresAncestor() && r.a.equal(r.b):
		return r.a, nil
	case c.opts.ignoresAncestor():
		return c.run(nil, []value{r.a, r.b})
	}
	return c.run(&r.base, []value{r.a, r.b})
}

// repeatUpdate runs an operation again and returns a violation if the result differs from first.
func (c *checker) repeatUpdate(v value, s step, first value) *Violation {
	second, err := c.apply(v, s)
	if err != nil || second.equal(first) {
		return nil
	}
	return nondeterministicUpdate(v, s, first, second)
}

// confirmRace reproduces a failed race and shrinks its base. It returns nil if the failure cannot
// be reproduced.
func (c *checker) confirmRace(r race) *Violation {
	// A nondeterministic update fails races too, but needs different advice.
	for i := 0; i < reruns && c.searchCtx.Err() == nil; i++ {
		if v := cmp.Or(c.repeatUpdate(r.base, r.p, r.a), c.repeatUpdate(r.base, r.q, r.b),
			c.repeatUpdate(r.a, r.q, r.pq), c.repeatUpdate(r.b, r.p, r.qp)); v != nil {
			return v
		}
	}
	if holds, err := c.runRace(&r); holds || err != nil {
		c.countSkipped(cmp.Or(err, errors.New("a failed merge of two operations could not be reproduced")))
		return nil
	}
	c.report.Tested++
	c.report.Laws[InTurn]++
	return c.shrinkRace(r).violation()
}

// shrinkRace looks for a shorter base on which r still fails. The operations stay as their author
// wrote them: an update function often accepts mutations that no client would send.
func (c *checker) shrinkRace(r race) race {
	tests := 0
	try := func(base value) bool {
		tests++
		next := r
		next.base = base
		if holds, err := c.runRace(&next); holds || err != nil {
			return false
		}
		r = next
		return true
	}
	for progress := !try(value{deleted: true}); progress; {
		progress = false
		for b := range smallerBytes(r.base) {
			if tests > maxShrinkTests || c.ctx.Err() != nil {
				return r
			}
			progress = len(b) < len(r.base.bytes) && try(r.base.withBytes(b))
			if progress {
				break
			}
		}
	}
	return r
}

// matchesByField reports whether every field of the JSON document merged has the value that it has
// in x or in y.
func matchesByField(merged, x, y value) bool {
	var trees [3]*tree
	for i, v := range []value{merged, x, y} {
		if v.deleted {
			continue
		}
		t, err := parseLarge(v.bytes)
		if err != nil {
			return false
		}
		trees[i] = t.normalize(normalNumber)
	}
	return fieldMatches(trees[0], trees[1], trees[2])
}

// fieldMatches is like matchesByField, but for one field; nil means absent. Arrays are compared
// element by element if merged, x and y are arrays of objects of equal length, and as a whole
// otherwise.
func fieldMatches(merged, x, y *tree) bool {
	if equalTrees(merged, x) || equalTrees(merged, y) {
		return true
	}
	if n := merged.entries(); n > 0 && n == x.entries() && n == y.entries() {
		for i := range n {
			if !fieldMatches(merged.children[i], x.children[i], y.children[i]) {
				return false
			}
		}
		return true
	}
	ms, xs, ys := merged.members(), x.members(), y.members()
	if ms == nil || (xs == nil && ys == nil) {
		return false
	}
	for name := range ms {
		if !fieldMatches(ms[name], xs[name], ys[name]) {
			return false
		}
	}
	for name := range xs {
		if ms[name] == nil && ys[name] != nil {
			return false
		}
	}
	return true
}

func equalTrees(a, b *tree) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.kind == b.kind && a.text == b.text && slices.Equal(a.fields, b.fields) &&
		slices.EqualFunc(a.children, b.children, equalTrees)
}

// entries returns the length of an array of objects, or 0 for any other value.
func (t *tree) entries() int {
	if t == nil || t.kind != '[' || slices.ContainsFunc(t.children, func(e *tree) bool { return e.kind != '{' }) {
		return 0
	}
	return len(t.children)
}

// members returns the fields of an object by name, or nil if t is not an object.
func (t *tree) members() map[string]*tree {
	if t == nil || t.kind != '{' {
		return nil
	}
	out := make(map[string]*tree, len(t.fields))
	for i, name := range t.fields {
		out[name] = t.children[i]
	}
	return out
}
