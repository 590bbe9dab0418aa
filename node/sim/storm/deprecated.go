package storm

// NothingLeft is the former name of NoLeaks.
//
// Deprecated: Use [NoLeaks].
const NothingLeft = NoLeaks

// Watched is the former name of InvariantStats.
//
// Deprecated: Use [InvariantStats].
type Watched = InvariantStats
