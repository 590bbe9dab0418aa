package clock

import (
	"sync"
	"time"
)

// minStep is the smallest backward step of the wall clock that Local records.
const minStep = time.Second

// Local is a node's own clock. It tells the age of its earlier readings even if the clock has been
// set back since. It is safe for concurrent use.
type Local struct {
	now func() time.Time
	// Invariant: no reading since stepped is more than minStep ahead of the current one.
	mu struct {
		sync.Mutex
		// stepped is the first reading after the clock was last set back. If that has not happened,
		// it is the reading taken by NewLocal.
		stepped time.Time
		// gained is the most that the wall clock has gained on the monotonic clock since then.
		gained time.Duration
	}
}

// NewLocal returns a Local that gets the time by calling now.
func NewLocal(now func() time.Time) *Local {
	l := &Local{now: now}
	l.mu.stepped = now()
	return l
}

// Now returns the current time.
func (l *Local) Now() time.Time {
	now, _ := l.read()
	return now
}

// Age returns the time that has passed since Now returned t, possibly in an earlier process. If t is
// in the future, it must have been read before the clock was last set back. Age then returns the time
// since that step, which is a lower bound on the true age.
func (l *Local) Age(t time.Time) time.Duration {
	now, sinceStep := l.read()
	age := now.Sub(t)
	if age < -minStep {
		return sinceStep
	}
	return max(age, 0)
}

func (l *Local) read() (now time.Time, sinceStep time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now = l.now()
	sinceStep = now.Sub(l.mu.stepped)
	gained := now.Round(0).Sub(l.mu.stepped) - sinceStep // Round drops the monotonic reading
	if gained < l.mu.gained-minStep {
		l.mu.stepped, l.mu.gained = now, 0
		return now, 0
	}
	l.mu.gained = max(l.mu.gained, gained)
	return now, sinceStep
}
