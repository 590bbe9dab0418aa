package clock

import (
	"sync"
	"time"
)

// Local measures the age of what a node stores. It starts at the wall clock's time, but then follows
// the monotonic clock, so no step of the wall clock makes anything older or younger. Its readings mean
// nothing to other nodes. It is safe for concurrent use.
//
// Cluster time with a pause after jumps would not be enough. An entry that is stored while the clocks
// are two days behind would be two days old when they return, however long the pause.
type Local struct {
	wall func() time.Time
	// started is the first reading of this process.
	started time.Time
	mu      struct {
		sync.Mutex
		last Checkpoint
	}
}

// Checkpoint is a reading of a Local, and the wall clock's time at that moment.
type Checkpoint struct{ Local, Wall time.Time }

// CheckpointInterval is how often a running node should store a Checkpoint. It is less than maxJump, so
// that a quick restart after a crash loses no time.
const CheckpointInterval = maxJump / 2

// NewLocal returns a Local that starts at the time of the wall clock now.
func NewLocal(now func() time.Time) *Local {
	wall := now()
	return newLocal(now, Checkpoint{Local: wall.Round(0), Wall: wall}) // Round drops the monotonic reading
}

// ResumeLocal returns a Local that continues from the checkpoint of an earlier process.
//
// Only the wall clock can tell how long the node was down, and it may be wrong. A downtime of more than
// maxJump therefore does not count toward ages, and is returned as skipped.
func ResumeLocal(now func() time.Time, from Checkpoint) (l *Local, skipped time.Duration) {
	wall := now()
	downtime := max(wall.Sub(from.Wall), 0)
	if downtime > maxJump {
		skipped, downtime = downtime, 0
	}
	return newLocal(now, Checkpoint{Local: from.Local.Add(downtime), Wall: wall}), skipped
}

func newLocal(wall func() time.Time, start Checkpoint) *Local {
	l := &Local{wall: wall, started: start.Local}
	l.mu.last = start
	return l
}

// Checkpoint returns the current reading in the form that ResumeLocal needs.
func (l *Local) Checkpoint() Checkpoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	wall := l.wall()
	elapsed := max(wall.Sub(l.mu.last.Wall), 0) // negative only for a clock without monotonic readings
	l.mu.last = Checkpoint{Local: l.mu.last.Local.Add(elapsed), Wall: wall}
	return l.mu.last
}

// Now returns the current reading. It is never before an earlier one of this process.
func (l *Local) Now() time.Time { return l.Checkpoint().Local }

// Age returns the time that has passed since Now returned t, possibly in an earlier process.
//
// A time in the future is from an earlier process: it was read after the last checkpoint, or by a release
// that stored wall clock times. Age then returns the age of this process, which is a lower bound.
func (l *Local) Age(t time.Time) time.Duration {
	now := l.Now()
	if t.After(now) {
		return now.Sub(l.started)
	}
	return now.Sub(t)
}
