// Package clock tells the time of the cluster, which is that of most of its nodes. Whatever one node writes down for others to judge
// by time, such as the age of a context token, goes by it: a node whose own clock is wrong is outvoted, and agrees with the others.
package clock

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock knows what the clocks of the other members show. It is safe for concurrent use.
type Clock struct {
	own    func() time.Time
	agreed atomic.Pointer[agreement]
	mu     struct {
		sync.Mutex
		others map[string]reading
		ahead  map[string]time.Duration
	}
}

// reading is what a clock showed when this node's own one showed at. From then on both go at the same pace: at has a monotonic
// reading, so it does not matter if somebody sets this node's clock meanwhile.
type reading struct{ shown, at time.Time }

func (r reading) when(own time.Time) time.Time { return r.shown.Add(own.Sub(r.at)) }

// agreement is the time of the cluster.
type agreement struct {
	reading
	// spread is the distance to the two middle clocks if the number of clocks is even, otherwise 0.
	spread time.Duration
	// confirmed means that the clocks of most members are within maxSkew of this time.
	confirmed bool
	// majority reports that the clocks of most members have been read.
	majority bool
	// pause is the remainder of JumpPause.
	pause time.Duration
}

// maxSkew is how far a node's clock may be from most others and still give writes their timestamps.
// It is well above the error of reading another clock over the network.
const maxSkew = 2 * time.Second

// New returns a Clock that goes by this node's own clock until it has heard of others.
func New(own func() time.Time) *Clock {
	c := &Clock{own: own}
	c.mu.others = make(map[string]reading)
	return c
}

// Now is the time of the cluster.
func (c *Clock) Now() time.Time {
	own := c.own()
	if r := c.agreed.Load(); r != nil {
		return r.when(own)
	}
	return own
}

// Timestamp returns the time for a new write. That is the node's own time, which NTP keeps more
// precise than Now, unless most clocks are more than maxSkew ahead of it or behind it. A timestamp in
// the future would outlive its cause, because each later write of an lww key must exceed it.
func (c *Clock) Timestamp() time.Time {
	own := c.own()
	if a := c.agreed.Load(); a != nil && own.Sub(a.when(own)).Abs() > a.spread+maxSkew {
		return a.when(own)
	}
	return own
}

// Confirmed reports whether the latest readings of most members' clocks agree with each other.
func (c *Clock) Confirmed() bool {
	a := c.agreed.Load()
	return a != nil && a.confirmed
}

// Heard takes note of what the clock of a member shows. The member was asked when this node's own clock showed asked, and has just
// answered: it looked at its clock about half-way.
func (c *Clock) Heard(member string, shown, asked time.Time) {
	at := asked.Add(c.own().Sub(asked) / 2)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.others[member] = reading{shown, at}
}

// Agree works out the time of the cluster anew: the median of this node's clock and those of the other members, as far as they were
// heard. A member that cannot be reached any more still counts, or a network partition could make a wrong clock the only one.
func (c *Clock) Agree(self string, others []string) {
	own := c.own()
	c.mu.Lock()
	defer c.mu.Unlock()
	shown := map[string]time.Time{self: own.Round(0)} // without the monotonic reading, which is no time of day
	for id, r := range c.mu.others {
		if !slices.Contains(others, id) {
			delete(c.mu.others, id)
			continue
		}
		shown[id] = r.when(own)
	}
	now, spread := median(shown)
	c.mu.ahead = make(map[string]time.Duration, len(shown))
	near := 0
	for id, t := range shown {
		c.mu.ahead[id] = t.Sub(now)
		if t.Sub(now).Abs() <= maxSkew {
			near++
		}
	}
	a := &agreement{reading: reading{now, own}, spread: spread, confirmed: 2*near > len(others)+1, majority: 2*len(shown) > len(others)+1}
	a.noteJump(c.agreed.Load())
	c.agreed.Store(a)
}

// median is between the two in the middle if the number is even: of two clocks that differ nobody can tell which is wrong, but both nodes
// come to the same time.
func median(shown map[string]time.Time) (mid time.Time, spread time.Duration) {
	all := make([]time.Time, 0, len(shown))
	for _, t := range shown {
		all = append(all, t)
	}
	slices.SortFunc(all, time.Time.Compare)
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	spread = high.Sub(low) / 2
	return low.Add(spread), spread
}

// Ahead returns by how much the clock of each member, this node included, is ahead of the cluster's time; it was negative for one that is
// behind.
func (c *Clock) Ahead() map[string]time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.ahead
}
