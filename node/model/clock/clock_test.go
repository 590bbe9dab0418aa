package clock

import (
	"testing"
	"time"
)

// skewedClock is the system clock shifted by an offset.
type skewedClock struct{ off time.Duration }

func (m *skewedClock) now() time.Time { return time.Now().Add(m.off) }

func near(a, b time.Time) bool { return a.Sub(b).Abs() < 10*time.Second }

// wall returns the shifted time without a monotonic reading, as a peer would send it.
func wall(off time.Duration) time.Time { return time.UnixMilli(time.Now().Add(off).UnixMilli()) }

const days = 24 * time.Hour

func TestMajorityOutvotesAWrongClock(t *testing.T) {
	for name, c := range map[string]struct {
		own    time.Duration
		others []time.Duration
		want   time.Duration
	}{
		"alone":                 {-2 * days, nil, -2 * days},
		"own clock behind":      {-2 * days, []time.Duration{0, 0}, 0},
		"own clock ahead":       {900 * days, []time.Duration{0, 0}, 0},
		"another clock behind":  {0, []time.Duration{-2 * days, 0}, 0},
		"two of five are wrong": {3 * days, []time.Duration{-2 * days, 0, 0, 0}, 0},
		"one of four is wrong":  {0, []time.Duration{0, -2 * days, 0}, 0},
		"two that do not agree": {0, []time.Duration{-2 * days}, -1 * days},
		"two, own clock behind": {-2 * days, []time.Duration{0}, -1 * days},
	} {
		m := &skewedClock{c.own}
		k := New(m.now)
		var ids []string
		for i, off := range c.others {
			ids = append(ids, string(rune('a'+i)))
			k.RecordReading(ids[i], wall(off), m.now())
		}
		k.Recompute("self", ids)
		if got := k.Now(); !near(got, wall(c.want)) {
			t.Errorf("%s: %v, want %v", name, got, wall(c.want))
		}
		if off := k.Offsets()["self"]; (off - (c.own - c.want)).Abs() > 10*time.Second {
			t.Errorf("%s: ahead by %v, want %v", name, off, c.own-c.want)
		}
	}
}

// An unreachable member's clock still counts, but a removed member's does not.
func TestRemovedMemberDoesNotCount(t *testing.T) {
	m := &skewedClock{-2 * days}
	k := New(m.now)
	k.RecordReading("a", wall(0), m.now())
	k.RecordReading("b", wall(0), m.now())
	for range 3 {
		k.Recompute("self", []string{"a", "b"})
	}
	if !near(k.Now(), wall(0)) {
		t.Errorf("with two peers: got %v, want their time", k.Now())
	}
	k.Recompute("self", nil)
	if !near(k.Now(), wall(-2*days)) {
		t.Errorf("without peers: got %v, want the local time", k.Now())
	}
}

func TestTimestamp(t *testing.T) {
	own := time.Unix(1e9, 0)
	for name, tt := range map[string]struct {
		others []time.Duration
		want   time.Duration
	}{
		"alone":           {nil, 0},
		"small skew":      {[]time.Duration{time.Second, time.Second}, time.Second},
		"ahead of most":   {[]time.Duration{-time.Hour, -time.Hour}, -time.Hour},
		"behind most":     {[]time.Duration{time.Hour, time.Hour, time.Hour}, time.Hour},
		"another is off":  {[]time.Duration{0, time.Hour}, 0},
		"one against one": {[]time.Duration{time.Hour}, 0},
	} {
		c := New(func() time.Time { return own })
		ids := []string{"n2", "n3", "n4"}
		for i, offset := range tt.others {
			c.RecordReading(ids[i], own.Add(offset), own)
		}
		c.Recompute("n1", ids)
		if want := len(tt.others) == 3 || name == "small skew"; c.Confirmed() != want { // three of four agree
			t.Errorf("%s: Confirmed is not %t", name, want)
		}
		if got := c.Timestamp().Sub(own); got != tt.want {
			t.Errorf("%s: timestamp is %v from the local clock, want %v", name, got, tt.want)
		}
	}
}

// The replies of the others take all of a round trip, so their clocks seem to be behind by half of it.
func TestSlowLinks(t *testing.T) {
	const roundTrip = 400 * time.Millisecond
	right := time.Unix(1e9, 0)
	for ownError, want := range map[time.Duration]time.Duration{0: 0, -roundTrip: -roundTrip, 5 * time.Millisecond: -roundTrip / 2, -time.Second: -roundTrip / 2} {
		own := right.Add(ownError)
		c := New(func() time.Time { return own })
		for _, id := range []string{"n2", "n3"} {
			c.RecordReading(id, right.Add(-roundTrip), own.Add(-roundTrip))
		}
		c.Recompute("n1", []string{"n2", "n3"})
		if got := c.Timestamp().Sub(right); got != want || !c.Now().Equal(c.Timestamp()) {
			t.Errorf("with a clock that is off by %v, timestamps are off by %v, and the cluster time by %v; want %v", ownError, got, c.Now().Sub(right), want)
		}
	}
}
