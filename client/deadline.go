package client

// An update under lww must end by its deadline, and should still keep the changes of its client's other calls. So it gives
// up in steps, of which each leaves time for the next. The TypeScript and Python clients know no deadlines.

import (
	"context"
	"errors"
	"time"
)

// plainWriteReads is the time that an update keeps for a plain write, in reads. Between distant nodes, such a write
// takes up to twice as long as a read. The rest is a margin.
const plainWriteReads = 3

// errOutOfTime is why a write has no condition.
var errOutOfTime = errors.New("the deadline is too near")

// schedule says how long a call waits. Without a deadline, only lateAt is set.
type schedule struct {
	lateAt, deadline time.Time
	// From lastAt on, the call's next attempt is its last.
	lastAt time.Time
	// At urgentAt, it takes the front from a call that has more time, and replaces a put instead of waiting for it.
	urgentAt time.Time
	// At aloneAt, it leaves the queue. Only then can it overwrite another call of its client.
	aloneAt time.Time
}

func (u *update) plan(ctx context.Context) schedule {
	deadline, hasDeadline := ctx.Deadline()
	s := schedule{lateAt: u.started.Add(lateAfter), deadline: deadline}
	if !hasDeadline {
		return s
	}
	total, left := deadline.Sub(u.started), time.Until(deadline)
	work, plainWrite := u.expectedChangeTime(), plainWriteReads*u.readTime
	// Even a call that has hardly any time waits for a part of it, so that a burst of such calls shares a put.
	s.urgentAt = deadline.Add(-min(work+max(total/4, plainWrite+u.readTime), left-left/16))
	if u.isKeyed() {
		return s // it cannot drop its condition, so haste would only make it lose
	}
	s.aloneAt = deadline.Add(-min(work+max(total/8, plainWrite), left-left/8))
	s.lastAt = deadline.Add(-max(total/2, timeToCompete(u.changeTime, u.readTime)))
	s.lateAt = earliest(s.lateAt, s.lastAt)
	return s
}

// timeToCompete returns the time that an update needs for a condition or another read. These may use half of the time
// that is left, so the other half must be enough for the plain form, and for the work that would precede it.
func timeToCompete(work, readTime time.Duration) time.Duration {
	return 2 * (work + plainWriteReads*readTime)
}

// lacksTime reports whether less than needed is left until a deadline, which may be zero.
func lacksTime(deadline time.Time, needed time.Duration) bool {
	return !deadline.IsZero() && time.Until(deadline) < needed
}

// hasTimeToChange reports whether the function can run again before a plain write. A quick one always can.
func (u *update) hasTimeToChange() bool {
	left := time.Until(u.deadline)
	return u.expectedChangeTime() <= max(left-plainWriteReads*u.readTime, left/8)
}

// earliest returns the first of the times that are not zero, or zero.
func earliest(times ...time.Time) (first time.Time) {
	for _, t := range times {
		if first.IsZero() || (!t.IsZero() && t.Before(first)) {
			first = t
		}
	}
	return first
}

func hasPassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
