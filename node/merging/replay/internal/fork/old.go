package fork

import (
	"errors"
	"slices"
	"time"

	"dynamo/node/model/causal"
)

// A merge searches each side of a fork for retries of the other side's writes, and a missing version
// normally fails that search. But most keys are older than the version log, and a side that starts
// without a replica of the key has no history in common with it:
//
//	primaries: a:1 → a:2 → … → a:9000     The log has only a:8000 and later.
//	fallback:  f:1                        Is f:1 a retry of one of a:1 to a:7999?
//
// It is not, if those were written long before f:1. A missing version has no time, but a later one
// bounds it: if a:8000 is old, so is everything that its writer had seen.
//
// A version is old, compared with a write, if it precedes that write by more than Log.RetryWindow. A
// version without an id is old too. Either garbage collection has removed the id, because the key was
// quiet for longer than retries are remembered, or the keyspace had no exact merges yet.
//
// A merge checkpoint bounds its writes in the same way, and may be the only version that does. A merge has
// the time of its newest input, unless the resolver has selected another input as it is. A write that
// is later than the checkpoint's time thus has had no effect on its value, and a retry of it cannot
// count twice.
//
// Old versions are still searched as far as the log has them. Only their absence is no error.

// RetryWindowOf returns the Log.RetryWindow of a cluster. It must be well below settleAfter: a version that is still in
// the log has to prove that the missing ones are old, for as long as the repair after a network partition takes.
func RetryWindowOf(settleAfter time.Duration) time.Duration { return settleAfter / 4 }

// ScanRecent is like scanWrites, but tolerates missing versions that are old at the time sinceMs. It
// returns the old dots if it had to, and may then visit a write twice. sinceMs is a function because
// finding that time takes a lookup, which most scans do not need.
func (h *History) ScanRecent(dots causal.Dots, sinceMs func() uint64, visit func(causal.Summary)) (old causal.Dots, err error) {
	err = h.ScanWrites(dots, visit)
	if !MayBeOld(err) {
		return nil, err
	}
	old = h.OldAmong(dots, sinceMs())
	if old.Empty() {
		return nil, err
	}
	return old, h.ScanWithOld(dots, old, visit)
}

// MayBeOld reports whether a scan may have failed only because the key is older than the log.
func MayBeOld(err error) bool {
	return errors.Is(err, ErrMissing) || errors.Is(err, ErrTooCostly)
}

// ScanWithOld visits the writes among dots, all of which must be found unless they are in old.
func (h *History) ScanWithOld(dots, old causal.Dots, visit func(causal.Summary)) error {
	if err := h.ScanWrites(dots.Minus(old), visit); err != nil {
		return err
	}
	return h.ScanAvailable(old, visit)
}

// ScanAvailable visits the writes among dots that can be found. It goes backwards through each actor's
// dots and stops at the end of the log, so that its cost does not grow with the age of the key.
func (h *History) ScanAvailable(dots causal.Dots, visit func(causal.Summary)) error {
	if h.Brief && dots.Exceeds(LongDots) {
		h.UsedLog = true
		return ErrLong
	}
	for _, r := range dots {
		rest := causal.Dots{r}
		for found := true; found && !rest.Empty(); {
			page := Latest(rest, PageDots)
			found = false
			_ = h.scanPages(page, func(s causal.Summary) { // gaps are expected
				found = true
				visit(s)
			})
			rest = rest.Minus(page)
		}
	}
	return nil
}

// StartOf returns a function for the time of the first write among dots. That is 0 if the write is
// missing, or has no id.
func (h *History) StartOf(dots causal.Dots) func() uint64 {
	return func() uint64 {
		first, err := h.Versions(Earliest(dots, 1))
		if err != nil || len(first) == 0 || slices.ContainsFunc(first, HasNoID) {
			return 0
		}
		return slices.MinFunc(first, CompareTimes).TimeMs
	}
}

// HasNoID reports whether v is from before exact merges.
func HasNoID(v Version) bool { return !v.HasChange() }

// OldAmong returns those dots that are known to be old at the time sinceMs. It returns none for the time 0.
func (h *History) OldAmong(dots causal.Dots, sinceMs uint64) (old causal.Dots) {
	if sinceMs == 0 {
		return nil
	}
	windowMs := uint64(h.Log.RetryWindow().Milliseconds())
	isOld := func(v Version) bool {
		// Releases before 0.6 have stored the merge of tombstones without a time.
		hasTime := v.TimeMs != 0 || v.Kind() != causal.KindCheckpoint
		return HasNoID(v) || (hasTime && v.TimeMs+windowMs < sinceMs)
	}

	defer h.Release(len(h.Added))
	h.DecodePast(dots)
	h.fetchLatestOld(dots, isOld)
	for v := range h.Known() {
		if !isOld(v) {
			continue
		}
		switch {
		case v.Kind().IsWrite():
			last := v.Dot()
			earlierOfActor := causal.Dots{{Actor: last.Actor, From: 1, To: last.Counter}}
			old = old.Union(v.Seen).Union(earlierOfActor)
		case v.Kind() == causal.KindCheckpoint:
			// Its time is not that of its creation, and so says nothing about its actor's other dots.
			old = old.Union(v.Seen)
		}
	}
	return old.Intersect(dots)
}

// fetchLatestOld loads the latest old write of each range of dots, by bisection. A missing version counts
// as old here, because the log loses its oldest entries first.
func (h *History) fetchLatestOld(dots causal.Dots, isOld func(Version) bool) {
	// A probe has two dots, because every second version of a busy key may be a checkpoint.
	probeAt := func(r causal.Range, counter uint64) causal.Dots {
		return causal.Dots{{Actor: r.Actor, From: max(counter-1, r.From), To: counter}}
	}
	isRecent := func(probe causal.Dots) bool {
		_, found := h.Find(func(v Version) bool { return v.Label.SubsetOf(probe) && !isOld(v) })
		return found
	}
	middle := func(r causal.Range) uint64 { return r.From + (r.To-r.From)/2 }

	// Most ranges are decided by their ends. That includes those on the other side of a network
	// partition, whose latest versions are missing.
	var ends, open causal.Dots
	for _, r := range dots {
		ends = ends.Union(probeAt(r, r.From)).Union(probeAt(r, r.To))
	}
	h.Fetch(ends)
	for _, r := range dots {
		if !isRecent(probeAt(r, r.From)) && isRecent(probeAt(r, r.To)) {
			open = append(open, r)
		}
	}

	// Invariant: each open range begins with an old or missing version, and ends with a recent one.
	for !open.Empty() {
		var probes causal.Dots
		for _, r := range open {
			probes = probes.Union(probeAt(r, middle(r)))
		}
		h.Fetch(probes)
		for i, r := range open {
			if isRecent(probeAt(r, middle(r))) {
				open[i].To = middle(r)
			} else {
				open[i].From = middle(r)
			}
		}
		open = slices.DeleteFunc(open, func(r causal.Range) bool { return r.To-r.From < 2 })
	}
}
