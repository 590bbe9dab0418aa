package clock

import (
	"testing"
	"time"
)

func TestReclaimWaitsForMajorityAndPausesAfterJump(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(func() time.Time { return now })
	others := []string{"n2", "n3"}
	if c.Recompute("n1", others); c.ReclaimMs() != 0 {
		t.Error("one clock of three is trusted")
	}
	for i, step := range []struct {
		elapsed, ahead time.Duration
		paused         bool
	}{
		{0, 24 * time.Hour, false}, // the first majority corrects this node
		{time.Hour, 24*time.Hour + maxJump, false},
		{time.Second, 25 * time.Hour, true},
		{JumpPause - time.Second, 25 * time.Hour, true},
		{time.Second, 25 * time.Hour, false},
		{time.Second, 0, false},
	} {
		now = now.Add(step.elapsed)
		for _, id := range others {
			c.RecordReading(id, now.Add(step.ahead), now)
		}
		c.Recompute("n1", others)
		if c.ExpiryMs() != unixMs(now.Add(step.ahead)) || c.Jumped() != step.paused || (c.ReclaimMs() == 0) != step.paused {
			t.Errorf("step %d: expiry %d, reclaim %d, jumped %t", i, c.ExpiryMs(), c.ReclaimMs(), c.Jumped())
		}
	}
}
