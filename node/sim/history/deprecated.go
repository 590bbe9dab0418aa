package history

// Gone is the former name of MustBeAbsent.
//
// Deprecated: Use [Verdict.MustBeAbsent].
func (v Verdict) Gone() bool { return v.MustBeAbsent() }

// StaysAway is the former name of NoResurrection.
//
// Deprecated: Use [NoResurrection].
const StaysAway = NoResurrection
