package replay

import "dynamo/node/causal"

// HasValue reports whether the object or a draft has a value, with which a write without a context would
// be merged inexactly.
func (b *Batch) HasValue() bool { return b.inexactFor(causal.Token{}) == InexactNoContext }
