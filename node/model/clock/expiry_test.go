package clock

import (
	"testing"
	"time"
)

func TestReclaimWaitsForMajorityAndPausesAfterJump(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1e9, 0)
	wall := func() time.Time { return now }
	c := New(wall)
	others := []string{"n2", "n3"}
	c.Recompute("n1", others)
	if c.ReclaimMs() != 0 {
		t.Error("one clock of three is trusted")
	}
	for i, step := range []struct {
		// ahead and trusted are offsets of the other clocks and of ReclaimMs.
		elapsed, ahead, trusted time.Duration
		restart, jumped         bool
	}{
		{ahead: day, trusted: day}, // the first majority corrects this node
		{elapsed: time.Hour, ahead: day + maxJump, trusted: day + maxJump},
		{ahead: 2 * day, trusted: day + maxJump, jumped: true},
		{elapsed: JumpPause - time.Second, ahead: 2 * day, trusted: day + maxJump, jumped: true},
		{elapsed: time.Second, ahead: 2 * day, trusted: 2 * day},
		{ahead: 0, trusted: 0},
		{ahead: day, trusted: 0, jumped: true},
		{ahead: 0, trusted: 0}, // the pause ends when the clocks return
		{restart: true, ahead: day, trusted: 0},
		{elapsed: time.Minute, ahead: day, trusted: 0},
		{restart: true, ahead: day, trusted: 0},
		{elapsed: JumpPause, ahead: day, trusted: day},
	} {
		if step.restart {
			saved := c.TrustedMs()
			c = New(wall)
			c.Resume(saved)
			c.Recompute("n1", others)
			if c.ReclaimMs() != 0 || c.TrustedMs() != saved {
				t.Errorf("step %d: without a majority, reclaim %d, trusted %d", i, c.ReclaimMs(), c.TrustedMs())
			}
		}
		now = now.Add(step.elapsed)
		for _, id := range others {
			c.RecordReading(id, now.Add(step.ahead), now)
		}
		c.Recompute("n1", others)
		if c.ExpiryMs() != unixMs(now.Add(step.ahead)) || c.Jumped() != step.jumped || c.ReclaimMs() != unixMs(now.Add(step.trusted)) {
			t.Errorf("step %d: expiry %d, reclaim %d, jumped %t", i, c.ExpiryMs(), c.ReclaimMs(), c.Jumped())
		}
	}
}
