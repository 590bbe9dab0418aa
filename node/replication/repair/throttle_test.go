package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// loadModel simulates a node whose request latency grows with its background throughput.
type loadModel struct {
	t        *Throttle
	now      time.Time
	requests int
	// Each MB/s of background work adds latencyPerMB to baseLatency.
	baseLatency, latencyPerMB time.Duration
	// demand is the unthrottled background throughput.
	demand float64
}

// second simulates one second and returns the background bytes and the request latency.
func (b *loadModel) second() (moved float64, took time.Duration) {
	rate, _ := b.t.Rate()
	moved = min(rate, b.demand)
	took = b.baseLatency + time.Duration(moved/1e6*float64(b.latencyPerMB))
	for range b.requests {
		b.t.Observe(took)
	}
	b.t.enqueue(int(moved))
	b.now = b.now.Add(time.Second)
	return moved, took
}

func newLoadModel() *loadModel {
	b := &loadModel{now: time.Unix(1, 0), requests: 1000, baseLatency: 10 * time.Millisecond, latencyPerMB: time.Millisecond}
	b.t = NewThrottle(ThrottleOptions{Most: 100e6, Least: 0.25e6, Every: time.Second, Now: func() time.Time { return b.now }})
	return b
}

// Under any load, mean latency rises by at most 20%, and background work uses that allowance.
func TestThrottleUnderLoad(t *testing.T) {
	b := newLoadModel()
	for range 5 {
		b.second()
	}
	b.demand = 1e9
	for _, baseLatency := range []time.Duration{10 * time.Millisecond, 40 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond} {
		b.baseLatency = baseLatency
		for range 60 {
			b.second()
		}
		var moved float64
		var took time.Duration
		for range 60 {
			m, d := b.second()
			moved, took = moved+m/60, took+d/60
		}
		t.Logf("base latency %v, %v with %.1f MB/s of background work", baseLatency, took, moved/1e6)
		if minOverhead := b.latencyPerMB / 4; took > (baseLatency+minOverhead)*6/5 { // the minimum rate always applies
			t.Errorf("base latency %v: got %v with background work, want at most 20%% more", baseLatency, took)
		}
		if fair := baseLatency.Seconds() * 1e3 / 20; moved < fair*1e6 {
			t.Errorf("base latency %v: got %.2f MB/s of background work, want at least %.2f", baseLatency, moved/1e6, fair)
		}
	}
}

// An idle node runs background work at the maximum rate, both before and after a period of load.
func TestThrottleIdle(t *testing.T) {
	b := newLoadModel()
	b.demand, b.requests = 1e9, 3
	if moved, _ := b.second(); moved != 100e6 {
		t.Fatalf("idle: got %v B/s, want 100e6", moved)
	}
	b.requests = 1000
	for range 10 {
		b.second()
	}
	if moved, _ := b.second(); moved > 5e6 {
		t.Fatalf("under load: got %v B/s, want at most 5e6", moved)
	}
	b.requests = 3
	for range 10 {
		b.second()
	}
	if moved, _ := b.second(); moved != 100e6 {
		t.Fatalf("after the load ended: got %v B/s, want 100e6", moved)
	}
}

// Waits are served in order, are proportional to their size, and shorten when the rate rises.
func TestThrottleWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle(ThrottleOptions{Most: 1000, Least: 100, Every: time.Second, Now: time.Now})
		began := time.Now()
		for range 10 {
			assert.OK(t, th.Wait(t.Context(), 600))
			th.AdjustBytes(-100) // the estimate was too high
		}
		if took := time.Since(began); took < 4500*time.Millisecond || took > 5500*time.Millisecond {
			t.Errorf("5000 bytes at 1000 a second took %v", took)
		}
		time.Sleep(time.Minute)
		for range 5 {
			for range 100 {
				th.Observe(time.Second)
			}
			time.Sleep(time.Second)
			th.Rate()
		}
		rate, _ := th.Rate()
		began = time.Now()
		assert.OK(t, th.Wait(t.Context(), 3000))
		if took := time.Since(began); rate > 400 || took > 6*time.Second {
			t.Errorf("3000 bytes took %v after the load had ended; the rate was %v", took, rate)
		}
	})
}

// If a link limits throughput to less than the rate, the throttle halves the throughput.
func TestThrottleSlowLink(t *testing.T) {
	b := newLoadModel()
	for range 5 {
		b.second()
	}
	b.t.Rate()          // adjusts for the last idle second
	b.t.mu.rate = 100e6 // the link was quicker before
	b.demand = 4e6
	b.second()
	if rate, _ := b.t.Rate(); rate != 2e6 {
		t.Errorf("got %v B/s, want 2e6", rate)
	}
}
