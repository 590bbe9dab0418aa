package admission

// ErrLate is the former name of ErrQueueTimeout.
//
// Deprecated: Use [ErrQueueTimeout].
var ErrLate = ErrQueueTimeout

// Give is the former name of Release.
//
// Deprecated: Use [Budget.Release].
func (b *Budget) Give(n int64) { b.Release(n) }
