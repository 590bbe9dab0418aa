// Package absence records when members were unreachable, which extends the retention of the version log.
//
// An absent member may have writes that can be merged only with the history since it left. So the time during which
// any member is absent does not count toward the age of the version log's entries. The size limit still applies.
//
// Example: settle_after is 25 hours, and n3 is down from Friday 18:00 until Monday 08:00. An entry from Friday 17:00 is
// one hour old on Monday morning, and is removed on Tuesday at 08:00. Repair thus has as much time after a long
// absence as after a short one.
package absence

import (
	"slices"
	"sync"
	"time"
)

const (
	// Interval is the usual time between two calls of Observe.
	Interval = 5 * time.Second
	// maxAbsences bounds the list of absences. Beyond it, the two that are closest to each other are joined.
	maxAbsences = 32
	// maxUnobserved is the longest time between two observations of a running node. A longer one means that the node
	// itself was down or paused.
	maxUnobserved = 3 * Interval
)

// Period is a time on the store's clock in which some member was unreachable.
type Period struct {
	FromMs int64 `json:"from_ms"`
	ToMs   int64 `json:"to_ms"`
}

// Log records the recent absences. It is safe for concurrent use.
type Log struct {
	// Invariant: absences are sorted and disjoint, and none ends after observedMs.
	mu struct {
		sync.Mutex
		absences []Period
		// observedMs is the time of the last observation, or 0. ongoing means that a member was absent then.
		observedMs int64
		ongoing    bool
	}
}

// Resume continues the log of the previous run, whose last observation was at observedMs. The time since then is an absence.
func (l *Log) Resume(absences []Period, observedMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.absences = absences
	l.mu.observedMs = observedMs
	l.mu.ongoing = true
}

// Save returns the arguments for Resume.
func (l *Log) Save() (absences []Period, observedMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.mu.absences), l.mu.observedMs
}

// Observe records whether a member is absent now. An absence includes the intervals before its first observation and
// after its last, because it may have begun and ended at any time in them.
func (l *Log) Observe(nowMs int64, absent bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	previousMs := l.mu.observedMs
	wasAbsent := l.mu.ongoing || nowMs-previousMs > maxUnobserved.Milliseconds()
	l.mu.observedMs = nowMs
	l.mu.ongoing = absent
	if previousMs == 0 || (!absent && !wasAbsent) {
		return
	}
	if last := len(l.mu.absences) - 1; last >= 0 && l.mu.absences[last].ToMs == previousMs {
		l.mu.absences[last].ToMs = nowMs
		return
	}
	l.mu.absences = append(l.mu.absences, Period{FromMs: previousMs, ToMs: nowMs})
	if len(l.mu.absences) > maxAbsences {
		l.mu.absences = joinClosest(l.mu.absences)
	}
}

// joinClosest replaces the two absences with the shortest time between them by one.
func joinClosest(absences []Period) []Period {
	gapAfter := func(i int) int64 { return absences[i+1].FromMs - absences[i].ToMs }
	closest := 0
	for i := range len(absences) - 1 {
		if gapAfter(i) < gapAfter(closest) {
			closest = i
		}
	}
	absences[closest+1].FromMs = absences[closest].FromMs
	return slices.Delete(absences, closest, closest+1)
}

// Extend returns how far back from nowMs one has to go for maxAge of time without an absence. It forgets the absences
// before that.
func (l *Log) Extend(nowMs int64, maxAge time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.observedMs == 0 {
		return maxAge
	}
	// The time since the last observation may yet turn out to be an absence.
	startMs := l.mu.observedMs - maxAge.Milliseconds()
	for i, a := range slices.Backward(l.mu.absences) {
		if a.ToMs < startMs {
			l.mu.absences = l.mu.absences[i+1:]
			break
		}
		startMs -= a.ToMs - a.FromMs
	}
	return time.Duration(nowMs-startMs) * time.Millisecond
}

// Current returns the length of the ongoing absence, or 0.
func (l *Log) Current(nowMs int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := len(l.mu.absences) - 1
	if !l.mu.ongoing || last < 0 || l.mu.absences[last].ToMs != l.mu.observedMs {
		return 0
	}
	return time.Duration(nowMs-l.mu.absences[last].FromMs) * time.Millisecond
}
