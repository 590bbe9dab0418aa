package laws

import (
	"context"
	"errors"
	"slices"

	"dynamo/resolver"
)

// Agree checks siblings that are about to be replaced by their merge. The result must be the same
// in reverse order, and must keep the data that all siblings share. Agree returns the violation, if
// any. An error means that a merge failed and the check is inconclusive.
func Agree(ctx context.Context, merge Merge, siblings []resolver.Sibling, deletes bool) (*Violation, error) {
	c := &checker{ctx: ctx, searchCtx: ctx, merge: merge, opts: Options{Deletes: deletes, Quick: true}, done: make(map[valuesKey]merged)}
	t := testCase{}
	for _, s := range siblings {
		v := valueOf(s)
		if (deletes || !v.deleted) && !slices.ContainsFunc(t.inputs, v.equal) {
			t.inputs = append(t.inputs, v)
		}
	}
	if len(t.inputs) < 2 {
		return nil, nil
	}
	t.equation = reversal(len(t.inputs))
	if err := c.test(&t); err != nil {
		return nil, err
	}
	if !t.l.equal(t.r) {
		return t.violation(), nil
	}
	if broken := c.checkShared(t.inputs, t.r); broken != nil {
		return broken.violation(), nil
	}
	if c.skipped > 0 {
		return nil, errTooManyChanges
	}
	return nil, ctx.Err()
}

var errTooManyChanges = errors.New("laws: the merge changes more shared data than the check can examine")

// AgreeModule runs Agree on a compiled module. keyspace, key and maxValueBytes are passed to each merge.
func AgreeModule(ctx context.Context, m *resolver.Module, keyspace string, key []byte, maxValueBytes int, siblings []resolver.Sibling) (*Violation, error) {
	// The result, which is not known yet, may have the data of all siblings.
	release, err := m.ReserveForCheck(ctx, keyspace, 2*memoryOfSiblings(siblings...), resolver.BriefCheck)
	if err != nil {
		return nil, err
	}
	defer release()
	merge := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		resp, _, err := m.Merge(ctx, resolver.Request{Keyspace: keyspace, Key: key, Siblings: in}, maxValueBytes)
		return resp, err
	}
	return Agree(ctx, merge, siblings, m.WantsDeleted())
}

// checkShared checks that out contains the data that all inputs have at the same path.
func (c *checker) checkShared(inputs []value, out value) *testCase {
	if broken := c.checkDamage(inputs, out); broken != nil || out.deleted || c.ctx.Err() != nil {
		return broken
	}
	merged := contentsOf(out.bytes)
	if merged == nil {
		return nil
	}
	var shared contents
	for _, v := range inputs {
		in := contentsOf(v.bytes)
		if in == nil || c.ctx.Err() != nil {
			return nil
		}
		if shared != nil {
			in = shared.commonWith(in)
		}
		shared = in
	}
	isChanged := make(map[string]bool)
	for _, d := range changes(shared, merged) {
		isChanged[d.before.key] = true
	}
	if len(isChanged) == 0 {
		return nil
	}
	// No client waits for a collapse, and one that exceeds the budget never happens, so it gets that of many merges.
	const budgets = 16
	c.budgetBytes = c.spentBytes + budgets*budgetFor(len(inputs[0].bytes))
	broken, _ := c.findChange(inputs[0], func(d change) bool { return isChanged[d.before.key] }) // a failed call proves nothing
	return broken
}
