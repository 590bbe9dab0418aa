package laws

import (
	"context"
	"slices"

	"dynamo/resolver"
)

// Agree checks siblings that are about to be replaced by their merge. The result must be the same
// in reverse order, and must keep the data that all siblings share. Agree returns the violation, if
// any. An error means that a merge failed and the check is inconclusive.
func Agree(ctx context.Context, merge Merge, siblings []resolver.Sibling, deletes bool) (*Violation, error) {
	c := &checker{ctx: ctx, searchCtx: ctx, merge: merge, opts: Options{Deletes: deletes, Quick: true}, done: make(map[string]merged)}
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
	return nil, ctx.Err()
}

// checkShared checks that out contains the data that all inputs have at the same path.
func (c *checker) checkShared(inputs []value, out value) *testCase {
	if broken := c.checkDamage(inputs, out); broken != nil || out.deleted {
		return broken
	}
	merged := contentsOf(out.bytes)
	if merged == nil {
		return nil
	}
	var shared contents
	for _, v := range inputs {
		in := contentsOf(v.bytes)
		if in == nil {
			return nil
		}
		if shared == nil {
			shared = in
		}
		for at, values := range shared {
			for k := range values {
				if in[at][k] == nil {
					delete(values, k)
				}
			}
		}
	}
	for _, d := range changes(shared, merged) {
		if broken, err := c.testPreserved(inputs[0], d.before); err == nil && broken != nil {
			return broken
		}
	}
	return nil
}
