package repair

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Throttle rate-limits background work (Dynamo paper, section 6.5), aiming to add at most 20% to
// the latency of client requests.
//
// Jobs call Wait before transferring bytes. Periodically, the throttle compares the mean request
// latency with a baseline measured while background work was nearly idle. If latency is too high,
// it sets the rate to half of the actual throughput, which a disk or link may hold below the limit.
// If latency is near the baseline, it raises the rate.
//
// Rising client load also lowers the rate, until background work is nearly idle and the baseline is
// measured again. Falling load would hide the cost of background work, so the throttle also drops
// to the minimum rate from time to time to refresh the baseline.
type Throttle struct {
	opts ThrottleOptions
	mu   struct {
		sync.Mutex
		// rate is the current limit in bytes per second, within [Least, Most].
		rate float64
		// requested is the total number of bytes passed to Wait. granted grows toward it at rate,
		// which releases the waiters in order.
		requested  float64
		granted    float64
		grantedAt  time.Time
		adjustedAt time.Time
		// moved counts the bytes granted since the last adjustment.
		moved float64
		// samples has the latest latencies since the last adjustment. seen and sum are the number and the total of
		// all of them.
		samples []time.Duration
		seen    int
		sum     time.Duration
		// baseline is the mean latency without background work, or 0 until first measured.
		baseline time.Duration
		// baselineAge counts the adjustments since the baseline was measured.
		baselineAge int
		// resumeRate is the rate to restore after measuring the baseline.
		resumeRate float64
		p99        time.Duration
		// own covers all calls of Observe.
		own latencyTotals
	}
}

// latencyTotals are the number of requests since a node has started, and the sum of their latencies.
type latencyTotals struct{ requests, micros uint64 }

// ThrottleOptions configures a Throttle. All fields are required.
type ThrottleOptions struct {
	// Most and Least are the maximum and minimum rate in bytes per second. Least ensures that a
	// permanently busy cluster still converges, and must be too low to affect clients.
	Most, Least float64
	// Every is the interval between rate adjustments.
	Every time.Duration
	Now   func() time.Time
}

const (
	// maxSamples is the size of the ring buffer of latencies.
	maxSamples = 1024
	// minSamples is the number of requests per interval below which the node counts as idle.
	minSamples = 20
	// burst is how far ahead of its rate the background may run.
	burst = 50 * time.Millisecond
	// objectCost is the fixed overhead of one object, expressed in bytes.
	objectCost = 1024
	// initialRateFactor times Least is the starting rate under client load.
	initialRateFactor = 4
	// maxBaselineAge is the number of adjustments after which the baseline is measured again.
	maxBaselineAge = 16
	// latencySlack is the increase in latency that is always tolerated.
	latencySlack = 200 * time.Microsecond
)

// NewThrottle returns a throttle at its full rate.
func NewThrottle(o ThrottleOptions) *Throttle {
	t := &Throttle{opts: o}
	t.mu.rate = o.Most
	t.mu.grantedAt, t.mu.adjustedAt = o.Now(), o.Now()
	return t
}

// Observe records the latency of a client request.
func (t *Throttle) Observe(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.samples) < maxSamples {
		t.mu.samples = append(t.mu.samples, d)
	} else {
		t.mu.samples[t.mu.seen%maxSamples] = d
	}
	t.mu.seen++
	t.mu.sum += d
	t.mu.own.requests++
	t.mu.own.micros += uint64(max(d.Microseconds(), 0))
}

func (t *Throttle) ownLatencies() latencyTotals {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.own
}

// observeOthers records requests of another node's clients, and the sum of their latencies.
func (t *Throttle) observeOthers(requests int, sum time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.seen += requests
	t.mu.sum += sum
}

// lowerRate limits the current rate. Later adjustments may raise it again.
func (t *Throttle) lowerRate(bytesPerSecond float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grantAccrued()
	t.mu.rate = max(t.opts.Least, min(t.mu.rate, bytesPerSecond))
}

// Wait returns when n bytes may be moved, or when ctx ends.
func (t *Throttle) Wait(ctx context.Context, n int) error {
	position := t.enqueue(n)
	for {
		wait := t.timeUntil(position)
		if wait <= 0 {
			return ctx.Err()
		}
		timer := time.NewTimer(min(wait, t.opts.Every)) // the rate may change
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
	}
}

// AdjustBytes accounts for n more bytes than were passed to Wait. n may be negative.
func (t *Throttle) AdjustBytes(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.granted = min(t.mu.requested, t.mu.granted-float64(n))
}

// enqueue requests n bytes and returns their position in the queue.
func (t *Throttle) enqueue(n int) (position float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grantAccrued()
	t.mu.requested += float64(n)
	return t.mu.requested
}

// timeUntil returns the remaining wait for a queue position at the current rate.
func (t *Throttle) timeUntil(position float64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grantAccrued()
	return time.Duration((position-t.mu.granted)/t.mu.rate*float64(time.Second)) - burst
}

// grantAccrued grants the bytes accrued since the last call. The caller must hold mu.
func (t *Throttle) grantAccrued() {
	now := t.opts.Now()
	before := t.mu.granted
	t.mu.granted = min(t.mu.requested, before+now.Sub(t.mu.grantedAt).Seconds()*t.mu.rate)
	t.mu.moved += t.mu.granted - before
	t.mu.grantedAt = now
	t.maybeAdjust(now)
}

// maybeAdjust adjusts the rate once per interval.
func (t *Throttle) maybeAdjust(now time.Time) {
	since := now.Sub(t.mu.adjustedAt)
	if since < t.opts.Every {
		return
	}
	throughput := t.mu.moved / since.Seconds()
	requests, sum := t.mu.seen, t.mu.sum
	t.mu.adjustedAt = now
	t.mu.moved = 0
	t.mu.p99 = 0
	if kept := len(t.mu.samples); kept >= minSamples {
		slices.Sort(t.mu.samples)
		t.mu.p99 = t.mu.samples[kept-1-kept/100]
	}
	t.mu.samples = t.mu.samples[:0]
	t.mu.seen, t.mu.sum = 0, 0
	if requests < minSamples {
		// The node is idle, so there are no clients to protect.
		t.mu.rate = min(t.opts.Most, t.mu.rate*2)
		return
	}
	t.adapt(throughput, sum/time.Duration(requests))
}

// adapt sets the rate from the background throughput and the mean request latency.
func (t *Throttle) adapt(throughput float64, latency time.Duration) {
	t.mu.baselineAge++
	high := t.mu.baseline + max(t.mu.baseline/5, latencySlack)
	low := t.mu.baseline + max(t.mu.baseline/10, latencySlack)
	switch {
	case throughput <= t.opts.Least*1.5:
		// Background work was nearly idle, so this latency is a measurement of the baseline.
		if t.mu.baseline == 0 {
			t.mu.baseline = latency
		}
		t.mu.baseline += (latency - t.mu.baseline) * 3 / 4
		t.mu.rate = max(min(t.mu.rate*2, t.opts.Least*initialRateFactor), t.mu.resumeRate)
		t.mu.baselineAge, t.mu.resumeRate = 0, 0
	case t.mu.baseline == 0:
		// Slow down in order to measure the first baseline.
		t.mu.rate = t.opts.Least
	case latency > high:
		// Clients suffer. Halve the actual throughput, which may be far below the limit.
		t.mu.rate = max(t.opts.Least, min(t.mu.rate, throughput)/2)
	case t.mu.baselineAge >= maxBaselineAge:
		// Slow down for one interval in order to measure the baseline again.
		t.mu.resumeRate = t.mu.rate
		t.mu.rate = t.opts.Least
	case latency < low:
		t.mu.rate = min(t.opts.Most, t.mu.rate*1.25)
	}
}

// Rate returns the current limit and the 99th percentile of client latency when it was set. p99 is
// 0 if there were too few requests.
func (t *Throttle) Rate() (bytesPerSecond float64, p99 time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grantAccrued()
	return t.mu.rate, t.mu.p99
}

// Throttle returns the throttle that all background work of the node shares.
func (r *Repairer) Throttle() *Throttle { return r.throttle }
