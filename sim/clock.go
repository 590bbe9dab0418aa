package sim

import (
	"sync"
	"time"
	"unsafe"
)

// clock is the clock of one node.
type clock struct {
	base func() time.Time
	// epoch is the time at which base's monotonic reading was zero.
	epoch time.Time
	mu    struct {
		sync.Mutex
		set    time.Time
		offset time.Duration
		drift  float64
		// gained is the drift accumulated before the last adjustment.
		gained time.Duration
	}
}

func newClock(base func() time.Time) *clock { return &clock{base: base, epoch: base()} }

func (k *clock) now() time.Time {
	t := k.base()
	k.mu.Lock()
	defer k.mu.Unlock()
	drifted := k.drifted(t)
	return reading(t.Add(k.mu.offset+drifted), t.Sub(k.epoch)+k.mu.gained+drifted)
}

func (k *clock) drifted(t time.Time) time.Duration {
	return time.Duration(k.mu.drift * float64(t.Sub(k.mu.set)))
}

func (k *clock) jump(offset time.Duration, drift float64) {
	t := k.base()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.offset != offset || k.mu.drift != drift {
		k.mu.gained += k.drifted(t)
		k.mu.set, k.mu.offset, k.mu.drift = t, offset, drift
	}
}

// SetClock offsets a node's wall clock and makes it drift by drift seconds per second. The
// monotonic clock drifts too but does not jump, and timers are unaffected. Zero values correct the
// clock. SetClock is idempotent.
func (c *Cluster) SetClock(id string, offset time.Duration, drift float64) {
	c.clocks[id].jump(offset, drift)
}

// reading builds a time.Time from a wall and a monotonic reading. Package time has no API for this,
// so it relies on the struct layout: the first word holds a flag bit, seconds since 1885 and
// nanoseconds, and the second word the monotonic reading. TestReading detects layout changes.
func reading(wall time.Time, monotonic time.Duration) time.Time {
	const marked, nanoBits = 1 << 63, 30
	since := wall.Unix() - time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	t := struct {
		wall     uint64
		ext      int64
		location *time.Location
	}{marked | uint64(since)<<nanoBits | uint64(wall.Nanosecond()), int64(monotonic), wall.Location()}
	return *(*time.Time)(unsafe.Pointer(&t)) //nolint:gosec // package time cannot set a monotonic reading
}
