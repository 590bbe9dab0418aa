package replica

import (
	"errors"

	"dynamo/node/model/causal"
)

// Under lww, a write gets a later timestamp than the versions that it supersedes, whatever the clock
// says. Otherwise a key could lose all its versions. Suppose that w supersedes x, y is concurrent with
// both, and their timestamps are w < y < x:
//
//	n1 has x and y, and keeps x, the later one.
//	n2 has w and y, and keeps y.
//	In their join, x is superseded by n2's context, and y by n1's. No version is left.
//
// Because of this rule, a timestamp far in the future would be inherited by all later writes, and
// conflicts would go to the side with more writes. FuturePolicy says what to do instead.

const (
	// maxLeadMs is how far a stored timestamp may be ahead of a write before FuturePolicy applies.
	maxLeadMs = 24 * 60 * 60 * 1000
	// shiftUnitMs is about two years. It is large so that writes at different times choose the same shift.
	shiftUnitMs = 1 << 36
)

// ErrFutureTimestamp is the result of FutureRefuse. Nothing was written.
var ErrFutureTimestamp = errors.New("replica: the key has a timestamp far in the future")

// FuturePolicy selects the timestamp of an lww write over a version from the far future.
type FuturePolicy uint8

const (
	// FutureRefuse fails the write, so that the coordinator can choose another policy.
	FutureRefuse FuturePolicy = iota
	// FutureFollow uses the stored timestamp plus one millisecond. It is for a node whose own clock
	// may be wrong.
	FutureFollow
	// FutureShift adds a multiple of shiftUnitMs to the write's time. The key stays in the future, but
	// its concurrent writes are ordered by time.
	FutureShift
	// FutureReset keeps the write's time. Write.Fetched must be the join of all primaries, so that
	// none of them holds a concurrent version with a later timestamp.
	FutureReset
)

// timestamp returns the timestamp of an lww write over the local copy o.
func (w *Write) timestamp(o causal.Object) (uint64, error) {
	now := w.Value.TimeMs
	earliest := nextTimestamp(o)
	if fetched := nextTimestamp(w.Fetched); w.Future != FutureReset || fetched <= now+maxLeadMs {
		earliest = max(earliest, fetched)
	} else if w.Fetched.Context.Covers(o.Context) {
		// The write supersedes all versions of all primaries, so it may go back to the present.
		return now, nil
	}
	switch {
	case earliest <= now+maxLeadMs, w.Future == FutureFollow:
	case w.Future == FutureRefuse:
		return 0, ErrFutureTimestamp
	default:
		// Add the fewest whole units that bring the time within maxLeadMs of the stored one.
		now += (earliest - now - maxLeadMs + shiftUnitMs - 1) / shiftUnitMs * shiftUnitMs
	}
	return max(now, earliest), nil
}

// nextTimestamp returns the smallest timestamp after all versions of o.
func nextTimestamp(o causal.Object) (ms uint64) {
	for _, v := range o.Versions {
		ms = max(ms, v.TimeMs+1)
	}
	return ms
}
