package clock

import "time"

// Heard is the former name of RecordReading.
//
// Deprecated: Use [Clock.RecordReading].
func (c *Clock) Heard(member string, shown, asked time.Time) { c.RecordReading(member, shown, asked) }

// Agree is the former name of Recompute.
//
// Deprecated: Use [Clock.Recompute].
func (c *Clock) Agree(self string, others []string) { c.Recompute(self, others) }

// Ahead is the former name of Offsets.
//
// Deprecated: Use [Clock.Offsets].
func (c *Clock) Ahead() map[string]time.Duration { return c.Offsets() }
