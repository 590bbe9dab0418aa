package clock

import "time"

// A clock error may make a value expire late, but never early. With an even number of clocks, the
// median lies between two of them. A new deadline is therefore computed from the later of the two,
// and existing deadlines are checked against the earlier one.

const (
	// maxJump is the largest forward step of the cluster's time that is trusted at once.
	maxJump = time.Minute
	// JumpPause is how long expired values are kept after a larger step, so that an operator can
	// correct the clocks without losing data.
	JumpPause = time.Hour
)

func (a *agreement) lowerBound(own time.Time) time.Time { return a.extrapolate(own).Add(-a.spread) }

// noteJump sets a.pause. If the cluster time has jumped forward by more than maxJump since previous,
// a full JumpPause starts. Otherwise the previous pause continues to count down.
func (a *agreement) noteJump(previous *agreement) {
	if previous == nil {
		return
	}
	a.pause = max(previous.pause-max(a.localTime.Sub(previous.localTime), 0), 0)
	if previous.majorityRead && a.lowerBound(a.localTime).Sub(previous.lowerBound(a.localTime)) > maxJump {
		a.pause = JumpPause
	}
}

// DeadlineMs returns the deadline of a value that is written now, in milliseconds since 1970.
func (c *Clock) DeadlineMs(ttl time.Duration) uint64 {
	now := c.own()
	if a := c.agreed.Load(); a != nil {
		now = a.extrapolate(now).Add(a.spread)
	}
	return unixMs(now.Add(ttl + time.Millisecond - 1))
}

// ExpiryMs returns the time up to which readers treat deadlines as reached.
func (c *Clock) ExpiryMs() uint64 {
	now := c.own()
	if a := c.agreed.Load(); a != nil {
		now = a.lowerBound(now)
	}
	return unixMs(now)
}

// ReclaimMs is like ExpiryMs, but for changes that cannot be undone. It returns 0 until the node
// has read a majority of the clocks, and for JumpPause after a jump.
func (c *Clock) ReclaimMs() uint64 {
	a := c.agreed.Load()
	if a == nil || !a.majorityRead || a.pause > 0 {
		return 0
	}
	return unixMs(a.lowerBound(c.own()))
}

// Jumped reports whether the cluster's time has jumped forward within the last JumpPause.
func (c *Clock) Jumped() bool {
	a := c.agreed.Load()
	return a != nil && a.pause > 0
}

func unixMs(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 1)) }
