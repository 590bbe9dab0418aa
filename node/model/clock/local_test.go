package clock

import (
	"testing"
	"time"
)

func TestResumeLocal(t *testing.T) {
	for _, tc := range []struct{ downtime, age, skipped time.Duration }{
		{maxJump, time.Hour + maxJump, 0},
		{48 * time.Hour, time.Hour, 48 * time.Hour},
		{-48 * time.Hour, time.Hour, 0},
	} {
		now := time.Unix(1e9, 0)
		wall := func() time.Time { return now }
		before := NewLocal(wall)
		stored := before.Now()
		now = now.Add(time.Hour)
		checkpoint := before.Checkpoint()
		now = now.Add(tc.downtime)
		after, skipped := ResumeLocal(wall, checkpoint)
		if age := after.Age(stored); age != tc.age || skipped != tc.skipped {
			t.Errorf("down for %s: age %s, skipped %s; want %s, %s", tc.downtime, age, skipped, tc.age, tc.skipped)
		}
	}
}
