package client

import "cmp"

// inexactPartial marks a write that no majority of the key's primaries has decided.
const inexactPartial = "partial"

// marks are the reasons why a value may be wrong; see Value.Inexact and Value.Deferred.
type marks struct {
	inexact  string
	deferred int
}

// marks returns the marks of v and of its siblings.
func (v Value) marks() marks {
	m := marks{inexact: v.Inexact, deferred: v.Deferred}
	for _, s := range v.Siblings {
		m.inexact = cmp.Or(m.inexact, s.Inexact)
	}
	return m
}

// inherit adds the marks of the read that a write was based on. The write's own reason takes precedence.
func (r *Result) inherit(read marks) {
	r.Inexact = cmp.Or(r.Inexact, read.inexact)
	r.Deferred = max(r.Deferred, read.deferred)
}
