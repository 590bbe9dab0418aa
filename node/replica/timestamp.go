package replica

import (
	"errors"

	"dynamo/node/causal"
)

// Under lww, a write gets a later timestamp than the versions that it supersedes, whatever the clock
// says. Otherwise, with timestamps w < y < x where w supersedes x, one replica could drop y for x and
// another w for y, and their join would have no version.
//
// A timestamp far in the future would therefore be inherited by all later writes, and conflicts would
// go to the side with more writes. FuturePolicy says what to do instead.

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
	now, earliest := w.Value.TimeMs, nextTimestamp(o)
	if fetched := nextTimestamp(w.Fetched); w.Future != FutureReset || fetched <= now+maxLeadMs {
		earliest = max(earliest, fetched)
	} else if w.Fetched.Context.Covers(o.Context) {
		return now, nil
	}
	switch {
	case earliest <= now+maxLeadMs, w.Future == FutureFollow:
	case w.Future == FutureRefuse:
		return 0, ErrFutureTimestamp
	default:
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
