package replay

import (
	"time"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

type version = fork.Version

// The types that a merge takes and returns.
type (
	// State is a value together with the dots that it covers.
	State = fork.State
	// Resolver is the keyspace's merge function and its abilities.
	Resolver = fork.Resolver
	// Rejection is an error of the resolver that depends only on its arguments.
	Rejection = fork.Rejection
	// Log gives access to the versions that an object no longer has.
	Log = fork.Log
	// Origin says where an argument of the resolver comes from.
	Origin = fork.Origin
	// Tracer returns the Origin of an argument.
	Tracer = fork.Tracer
)

var (
	// ErrHistory means that no exact merge is possible with the available versions.
	ErrHistory = fork.ErrHistory
	// ErrLong means that a merge was not run, or has paused, because it takes long.
	ErrLong = fork.ErrLong
)

// IsLasting reports whether a mark stays with the value.
func IsLasting(inexact string) bool { return fork.IsLasting(inexact) }

// StoredMark returns the mark that the siblings have without a merge.
func StoredMark(siblings []causal.Version) string { return fork.StoredMark(siblings) }

// RetryWindowOf returns Resolver.RetryWindow for the limit settle_after.
func RetryWindowOf(settleAfter time.Duration) time.Duration { return fork.RetryWindowOf(settleAfter) }

// RevertID returns the id of the write that reverts a key to a time.
func RevertID(toMs uint64) causal.WriteID { return fork.RevertID(toMs) }

// ParseRevertID is the inverse of RevertID. It reports false for the id of any other write.
func ParseRevertID(id causal.WriteID) (toMs uint64, ok bool) { return fork.ParseRevertID(id) }

// The marks of a merge that other packages refer to.
const (
	InexactNoContext  = fork.InexactNoContext
	InexactDelete     = fork.InexactDelete
	InexactResolved   = fork.InexactResolved
	InexactLegacy     = fork.InexactLegacy
	InexactExpired    = fork.InexactExpired
	InexactReused     = fork.InexactReused
	InexactInvalid    = fork.InexactInvalid
	InexactUnordered  = fork.InexactUnordered
	InexactRefused    = fork.InexactRefused
	InexactUnverified = fork.InexactUnverified
)
