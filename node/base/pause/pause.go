// Package pause detects that the process was suspended, for example by SIGSTOP or swapping. Timeouts are
// relative, so a request that waited in a socket looks fresh even if its caller has given up. The peer
// transport and the HTTP server therefore ask a [Detector] before they run a request.
package pause

import (
	"slices"
	"sync"
	"time"
)

// The process reads its clock every heartbeatInterval. A gap of minPause indicates a pause; the
// scheduling delays of a busy machine are shorter.
const (
	heartbeatInterval = 100 * time.Millisecond
	minPause          = time.Second
	// recentHeartbeats is the number of heartbeats that LongestDelay covers.
	recentHeartbeats = 30
)

// Detector is safe for concurrent use. It misses pauses shorter than a second, and pauses of a virtual
// machine whose clock also stopped. A write that is applied late creates at worst an extra sibling.
type Detector struct {
	now  func() time.Time
	stop chan struct{}
	wg   sync.WaitGroup
	mu   struct {
		sync.Mutex
		lastTick, resumedAt time.Time
		gap                 time.Duration
		// delays is a ring with the lateness of the recent heartbeats.
		delays [recentHeartbeats]time.Duration
	}
}

// Start returns a running Detector. The caller must stop it, but only after its last use: a stopped
// Detector takes idle time for a pause.
func Start(now func() time.Time) *Detector {
	d := &Detector{now: now, stop: make(chan struct{})}
	d.mu.lastTick = now()
	d.wg.Go(func() {
		heartbeat := time.NewTicker(heartbeatInterval)
		defer heartbeat.Stop()
		for i, last := 0, now(); ; i++ {
			select {
			case <-heartbeat.C:
				d.Recent(0)
				d.mu.Lock()
				d.mu.delays[i%recentHeartbeats] = d.mu.lastTick.Sub(last) - heartbeatInterval
				last = d.mu.lastTick
				d.mu.Unlock()
			case <-d.stop:
				return
			}
		}
	})
	return d
}

// Stop ends the heartbeat.
func (d *Detector) Stop() {
	close(d.stop)
	d.wg.Wait()
}

// Recent returns the length of a pause that ended less than window ago, or 0. It does not wait for the
// heartbeat, which may run after the first requests.
func (d *Detector) Recent(window time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	if gap := now.Sub(d.mu.lastTick); gap >= minPause {
		d.mu.resumedAt, d.mu.gap = now, gap
	}
	d.mu.lastTick = now
	if now.Sub(d.mu.resumedAt) >= window {
		return 0
	}
	return d.mu.gap
}

// LongestDelay returns the longest time that the heartbeat has waited for a processor in the last seconds.
func (d *Detector) LongestDelay() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Max(d.mu.delays[:])
}

// ResumedWithin reports whether the process resumed from a pause less than window ago.
func (d *Detector) ResumedWithin(window time.Duration) bool { return d.Recent(window) > 0 }
