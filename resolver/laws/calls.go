package laws

import (
	"cmp"
	"slices"
	"strings"

	"dynamo/resolver"
)

// callKind is one of the ways in which the store calls a resolver. Each usually runs its own branch
// of the resolver's code, so success in one says nothing about the others.
type callKind int

const (
	callPair callKind = iota
	callMany
	callAncestor
	callNewKey
	callDelete
	callUpdate
	// callUnchanged is a merge in which one sibling equals the ancestor. Many resolvers return early
	// in that case, so it does not count as callAncestor.
	callUnchanged
	callKinds
)

func (k callKind) String() string {
	return [callKinds]string{
		callPair:      "merges without an ancestor",
		callMany:      "merges of more than two siblings",
		callAncestor:  "merges with an ancestor",
		callNewKey:    "merges of the first writes of a key",
		callDelete:    "merges with a delete",
		callUpdate:    "operations",
		callUnchanged: "merges in which one side is unchanged",
	}[k]
}

func kindOf(ancestor *value, values []value) callKind {
	switch {
	case ancestor != nil && !ancestor.deleted && slices.ContainsFunc(values, ancestor.sameBytes):
		return callUnchanged
	case slices.ContainsFunc(values, func(v value) bool { return v.deleted }):
		return callDelete
	case ancestor != nil && ancestor.deleted:
		return callNewKey
	case ancestor != nil:
		return callAncestor
	case len(values) > 2:
		return callMany
	}
	return callPair
}

// callResults summarizes the calls of one kind.
type callResults struct {
	succeeded  bool
	firstError string
}

func (r callResults) alwaysFailed() bool { return !r.succeeded && r.firstError != "" }

// recordCall records whether a call of the given kind succeeded. It ignores timeouts, which depend
// on the machine's load. It also ignores calls on generated values, which can succeed by accident: a
// generated ancestor of 0 would bypass a broken "if (ancestor)" branch.
func (c *checker) recordCall(kind callKind, err error) {
	r := &c.report.calls[kind]
	switch {
	case c.inventing:
	case err == nil:
		r.succeeded = true
	case c.ctx.Err() == nil && resolver.CodeOf(err) != resolver.CodeTimeout:
		r.firstError = cmp.Or(r.firstError, errorText(err))
	}
}

func errorText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), 300)], "")
}

// persistentError returns the first error of the given kind of call if all such calls failed, or
// else "". It also returns "" until checkCalls has finished, because too few inputs have been tried
// before then.
func (r Report) persistentError(kind callKind) string {
	if !r.callsChecked || r.calls[kind].succeeded {
		return ""
	}
	return r.calls[kind].firstError
}

// failingCalls returns the kinds of calls that failed on every input.
func (r Report) failingCalls() (kinds []callKind) {
	for kind := range callKinds {
		if r.persistentError(kind) != "" {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// AlwaysFails describes a way of calling the resolver, such as with an ancestor, in which it failed
// on every input. It returns "" if there is none.
func (r Report) AlwaysFails() string {
	kinds := r.failingCalls()
	if len(kinds) == 0 {
		return ""
	}
	return "all " + kinds[0].String() + " failed: " + r.calls[kinds[0]].firstError
}

// checkCalls makes the calls that the rounds leave out, or reach only by chance: first writes of a
// key, equal changes on both sides, and three siblings that the resolver is known to accept.
func (c *checker) checkCalls() *Violation {
	ab, ba := f(leaf(0), leaf(1)), f(leaf(1), leaf(0))
	for i := range c.samples {
		// After a few samples, continue only to find an input for the calls that have always failed.
		if i >= (c.opts.Rounds+7)/8 && !slices.ContainsFunc(c.report.calls[:], callResults.alwaysFailed) {
			break
		}
		if c.timedOut() {
			return nil
		}
		a, b := c.pool[i], c.pool[(i+1)%c.samples]
		if !c.report.calls[callMany].succeeded {
			if merged, err := c.run(nil, []value{a, b}); err == nil {
				_, _ = c.run(nil, []value{a, b, merged}) // run records the result
			}
		}
		if c.opts.ignoresAncestor() {
			continue
		}
		// This call only tests that the resolver does not fail when a sibling equals the ancestor. It
		// counts toward no law, because a resolver may answer it without parsing the values.
		_, _ = c.run(&b, []value{a, b})
		twin, none := a, value{deleted: true}
		twin.timeMs++
		for _, t := range []testCase{
			{equation: equation{ba, ab}, inputs: []value{a, b}, ancestor: &none},
			{equation: equation{ba, ab}, inputs: []value{a, twin}, ancestor: &none},
			{equation: equation{ba, ab}, inputs: []value{a, twin}, ancestor: &b},
		} {
			if broken := c.checkEquation(t, c.test); broken != nil {
				return c.shrink(*broken).violation()
			}
		}
	}
	c.report.callsChecked = true
	c.progress(c.opts.Rounds, false)
	return nil
}
