package clock

import "time"

// A clock error may make a value expire late, but never early. With an even number of clocks, the
// median lies between two of them. A new deadline is therefore computed from the later of the two,
// and existing deadlines are checked against the earlier one.

const (
	// maxJump is the largest forward jump of the cluster's time that the trusted time follows without
	// delay. Expired values are removed by the trusted time; see noteJump.
	maxJump = time.Minute
	// JumpPause is how long expired values are kept after a larger step, so that an operator can
	// correct the clocks without losing data.
	JumpPause = time.Hour
)

func (a *agreement) lowerBound(own time.Time) time.Time { return a.extrapolate(own).Add(-a.spread) }

// noteJump sets a.trusted, a.pause and a.jumped.
//
// The trusted time normally equals the lower bound. When that jumps forward by more than maxJump, the
// trusted time goes on as if nothing had happened, until the clocks return or JumpPause has passed.
func (a *agreement) noteJump(previous *agreement) {
	own := a.localTime
	now := a.lowerBound(own)
	if previous == nil || previous.trusted.IsZero() {
		if a.majorityRead {
			a.trusted = now
		}
		return
	}
	elapsed := max(own.Sub(previous.localTime), 0)
	a.trusted = previous.trusted.Add(elapsed)
	if !a.majorityRead {
		return
	}
	if now.Sub(a.trusted) > maxJump {
		a.pause, a.jumped = previous.pause-elapsed, previous.jumped
		// At the first reading after a start, a jump cannot be told from the time that the node was down.
		if !previous.majorityRead {
			a.pause = JumpPause
		} else if now.Sub(previous.lowerBound(own)) > maxJump {
			a.pause, a.jumped = JumpPause, true
		}
	}
	if a.pause <= 0 {
		a.trusted, a.pause, a.jumped = now, 0, false
	}
}

// Resume makes the Clock continue from the TrustedMs of an earlier process or of another member, so that a
// node that starts during a jump does not trust the new time at once. It has no effect if trustedMs is 0,
// or if the Clock already has a trusted time.
func (c *Clock) Resume(trustedMs uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if trustedMs == 0 || c.TrustedMs() != 0 {
		return
	}
	own := c.own()
	a := agreement{reading: reading{own.Round(0), own}}
	if current := c.agreed.Load(); current != nil {
		a = *current
	}
	a.trusted = time.UnixMilli(int64(trustedMs)).Add(a.localTime.Sub(own))
	c.agreed.Store(&a)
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

// ReclaimMs is like ExpiryMs, but for changes that cannot be undone. It returns 0 until the node has read
// a majority of the clocks. It follows a forward jump only after JumpPause.
func (c *Clock) ReclaimMs() uint64 {
	a := c.agreed.Load()
	if a == nil || !a.majorityRead {
		return 0
	}
	return c.TrustedMs()
}

// TrustedMs returns the time to store for Resume, or 0 if the node has never read a majority of the clocks.
func (c *Clock) TrustedMs() uint64 {
	a := c.agreed.Load()
	if a == nil || a.trusted.IsZero() {
		return 0
	}
	return unixMs(reading{a.trusted, a.localTime}.extrapolate(c.own()))
}

// Jumped reports whether the cluster's time has jumped forward within the last JumpPause, and has not returned.
func (c *Clock) Jumped() bool {
	a := c.agreed.Load()
	return a != nil && a.jumped
}

func unixMs(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 1)) }
