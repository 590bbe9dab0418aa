package schema

// Most is the former name of TakeMax.
//
// Deprecated: Use [KeyspaceCounts.TakeMax].
func (c *KeyspaceCounts) Most(o KeyspaceCounts) { c.TakeMax(o) }
