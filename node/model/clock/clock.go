// Package clock provides cluster time, the median of the members' clocks. Times that one node
// records and another evaluates, such as the issue time of a context token, use a [Clock], so that
// a node with a wrong clock still agrees with the others. [Local] measures the age of what one node stores.
package clock

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock computes cluster time from readings of the members' clocks. It is safe for concurrent use.
type Clock struct {
	own    func() time.Time
	agreed atomic.Pointer[agreement]
	mu     struct {
		sync.Mutex
		others map[string]remoteReading
		ahead  map[string]time.Duration
	}
}

// reading records that a clock showed value at localTime. It is extrapolated with the monotonic
// clock, so steps of the local wall clock do not affect it.
type reading struct{ value, localTime time.Time }

func (r reading) extrapolate(own time.Time) time.Time { return r.value.Add(own.Sub(r.localTime)) }

// remoteReading is a reading of another member's clock.
type remoteReading struct {
	reading
	// maxError is how far it can be off, because the member has read its clock at some moment of a round trip.
	maxError time.Duration
}

// agreement is the cluster time as computed by one call of Recompute.
type agreement struct {
	reading
	// spread is the uncertainty of the median. With an even number of clocks, it is half the
	// difference between the two middle ones. With an odd number, it is 0.
	spread time.Duration
	// confirmed means that the clocks of most members are within maxSkew of this time.
	confirmed bool
	// majorityRead is true if the clocks of most members have been read.
	majorityRead bool
	// trusted is the time at localTime up to which expired values may be dropped. It is zero if the node
	// has never read a majority of the clocks.
	trusted time.Time
	// pause is how long trusted will stay behind the cluster time, or 0.
	pause time.Duration
	// jumped means that the pause is due to a jump that this process has seen.
	jumped bool
}

// maxSkew is how far a node's clock may be from the cluster time and still confirm it.
// It is well above the error of reading another clock over the network.
const maxSkew = 2 * time.Second

// resolution is the precision with which members report their clocks.
const resolution = time.Millisecond

// New returns a Clock that follows the local clock own until it has readings from other members.
func New(own func() time.Time) *Clock {
	c := &Clock{own: own}
	c.mu.others = make(map[string]remoteReading)
	return c
}

// Now returns the cluster time.
func (c *Clock) Now() time.Time {
	own := c.own()
	if r := c.agreed.Load(); r != nil {
		return r.extrapolate(own)
	}
	return own
}

// Timestamp returns the time for a new write, which is the cluster time. The exception is a node that has one of the two
// middle clocks of an even number, as in a cluster of two. It keeps its own time, because a time halfway to a wrong clock
// is wrong too. A timestamp in the future would do harm even after that clock is corrected, because each later write of a
// last-write-wins key must exceed it.
func (c *Clock) Timestamp() time.Time {
	own := c.own()
	if a := c.agreed.Load(); a != nil && own.Sub(a.extrapolate(own)).Abs() > a.spread+resolution {
		return a.extrapolate(own)
	}
	return own
}

// Confirmed reports whether the latest readings of most members' clocks agree with each other.
func (c *Clock) Confirmed() bool {
	a := c.agreed.Load()
	return a != nil && a.confirmed
}

// RecordReading records a member's clock reading, which was requested at local time asked and has just
// arrived. It assumes that the member read its clock halfway through the round trip.
func (c *Clock) RecordReading(member string, shown, asked time.Time) {
	half := c.own().Sub(asked) / 2
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.others[member] = remoteReading{reading{shown, asked.Add(half)}, half + resolution}
}

// Recompute recomputes cluster time as the median of the local clock and the latest readings from
// others. Unreachable members still count; otherwise a network partition could leave a node with
// only its own wrong clock.
//
// A reading that differs from the local clock by no more than its error counts as equal to it. Clocks that NTP keeps
// right thus give exactly their own time, even over slow links.
func (c *Clock) Recompute(self string, others []string) {
	own := c.own()
	c.mu.Lock()
	defer c.mu.Unlock()
	shown := map[string]time.Time{self: own.Round(0)} // Round drops the monotonic reading
	counted := []time.Time{shown[self]}
	for id, r := range c.mu.others {
		if !slices.Contains(others, id) {
			delete(c.mu.others, id)
			continue
		}
		shown[id] = r.extrapolate(own)
		if shown[id].Sub(shown[self]).Abs() <= r.maxError {
			counted = append(counted, shown[self])
		} else {
			counted = append(counted, shown[id])
		}
	}
	now, spread := median(counted)
	c.mu.ahead = make(map[string]time.Duration, len(shown))
	near := 0
	for id, t := range shown {
		c.mu.ahead[id] = t.Sub(now)
		if t.Sub(now).Abs() <= maxSkew {
			near++
		}
	}
	a := &agreement{reading: reading{now, own}, spread: spread, confirmed: 2*near > len(others)+1, majorityRead: 2*len(shown) > len(others)+1}
	a.noteJump(c.agreed.Load())
	c.agreed.Store(a)
}

// median returns the median time. For an even count it returns the midpoint of the two middle
// clocks: there is no way to tell which is wrong, but all nodes get the same result.
func median(all []time.Time) (mid time.Time, spread time.Duration) {
	slices.SortFunc(all, time.Time.Compare)
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	spread = high.Sub(low) / 2
	return low.Add(spread), spread
}

// Offsets returns each member's offset from cluster time, including this node's. The offset is
// negative for a clock that is behind.
func (c *Clock) Offsets() map[string]time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.ahead
}
