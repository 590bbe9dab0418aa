package repair

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Throttle is the admission controller of background work (Dynamo paper, section 6.5): it lets the background slow the requests of
// clients down by a fifth at most.
//
// Work asks Wait for bytes before it moves them. Once in a while the throttle looks at how long requests took, and compares that
// with what was usual while the background did next to nothing. It halves the rate when they took too much longer, and lets it grow
// when they did not. A load that grows looks the same at first; then the rate falls until there is next to no background work, and
// the throttle learns what is usual now. It also rests now and then, for a load that shrinks looks like less harm. Where the disk or
// the link carries less than the rate, half of what they carry is what remains: half of the rate would change nothing.
type Throttle struct {
	o ThrottleOptions
	// Invariant: rate is within Least and Most. Work stands in line: asked is how many bytes were ever asked for, served how many of
	// them may be moved by now; it grows at rate and is never more than asked. moved is what the background has moved since the last
	// look; usual is 0 until a look found requests and next to no background work, which is looks ago. resume is the rate after a rest.
	mu struct {
		sync.Mutex
		rate    float64
		asked   float64
		served  float64
		at      time.Time
		looked  time.Time
		moved   float64
		samples []time.Duration
		seen    int
		sum     time.Duration
		usual   time.Duration
		looks   int
		resume  float64
		p99     time.Duration
	}
}

// ThrottleOptions are limits of background work, all required.
type ThrottleOptions struct {
	// Most and Least bound the rate, in bytes per second. Least keeps repair going under any load: without
	// it a cluster that is always busy would never heal. It has to be so little that nobody notices.
	Most, Least float64
	// Every is the pause between two looks.
	Every time.Duration
	Now   func() time.Time
}

const (
	// maxSamples bounds the latencies that are kept between two looks; beyond it they replace older ones.
	maxSamples = 1024
	// fewSamples is how many requests a look needs to judge by: a handful says little.
	fewSamples = 20
	// burst is how far ahead of its rate the background may run.
	burst = 50 * time.Millisecond
	// objectCost is what an object takes beside its bytes, in bytes that take as long.
	objectCost = 1024
	// gentle is the rate, in times Least, at which background work begins beside clients.
	gentle = 4
	// learnEvery is after how many looks the background rests, to learn what is usual without it.
	learnEvery = 16
	// unnoticed is by how much longer a request may always take.
	unnoticed = 200 * time.Microsecond
)

// NewThrottle returns a throttle at its full rate.
func NewThrottle(o ThrottleOptions) *Throttle {
	t := &Throttle{o: o}
	t.mu.rate = o.Most
	t.mu.at, t.mu.looked = o.Now(), o.Now()
	return t
}

// Observe takes note of how long a client's request took.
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
}

// Wait returns when n bytes may be moved, or when ctx ends.
func (t *Throttle) Wait(ctx context.Context, n int) error {
	place := t.ask(n)
	for {
		wait := t.left(place)
		if wait <= 0 {
			return ctx.Err()
		}
		timer := time.NewTimer(min(wait, t.o.Every)) // the rate may be another one then
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
	}
}

// Correct takes note of bytes that were moved beyond those that were asked for; n is negative if they were fewer.
func (t *Throttle) Correct(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.served = min(t.mu.asked, t.mu.served-float64(n))
}

// ask puts n bytes in line and returns their place.
func (t *Throttle) ask(n int) (place float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.serve()
	t.mu.asked += float64(n)
	return t.mu.asked
}

// left returns how long it takes until the line has moved up to a place, at the present rate.
func (t *Throttle) left(place float64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.serve()
	return time.Duration((place-t.mu.served)/t.mu.rate*float64(time.Second)) - burst
}

// serve lets the line move up to now.
func (t *Throttle) serve() {
	now := t.o.Now()
	before := t.mu.served
	t.mu.served = min(t.mu.asked, before+now.Sub(t.mu.at).Seconds()*t.mu.rate)
	t.mu.moved += t.mu.served - before
	t.mu.at = now
	t.look(now)
}

// look adapts the rate if it is time to.
func (t *Throttle) look(now time.Time) {
	since := now.Sub(t.mu.looked)
	if since < t.o.Every {
		return
	}
	carried, n, sum := t.mu.moved/since.Seconds(), t.mu.seen, t.mu.sum
	t.mu.looked, t.mu.moved, t.mu.p99 = now, 0, 0
	if kept := len(t.mu.samples); kept >= fewSamples {
		slices.Sort(t.mu.samples)
		t.mu.p99 = t.mu.samples[kept-1-kept/100]
	}
	t.mu.samples, t.mu.seen, t.mu.sum = t.mu.samples[:0], 0, 0
	if n < fewSamples {
		t.mu.rate = min(t.o.Most, t.mu.rate*2)
		return
	}
	t.adapt(carried, sum/time.Duration(n))
}

// adapt sets the rate by what the background moved in a second, and by how long a request took meanwhile.
func (t *Throttle) adapt(carried float64, took time.Duration) {
	t.mu.looks++
	much := t.mu.usual + max(t.mu.usual/5, unnoticed)
	some := t.mu.usual + max(t.mu.usual/10, unnoticed)
	switch {
	case carried <= t.o.Least*1.5:
		if t.mu.usual == 0 {
			t.mu.usual = took
		}
		t.mu.usual += (took - t.mu.usual) * 3 / 4
		t.mu.rate = max(min(t.mu.rate*2, t.o.Least*gentle), t.mu.resume)
		t.mu.looks, t.mu.resume = 0, 0
	case t.mu.usual == 0:
		t.mu.rate = t.o.Least
	case took > much:
		t.mu.rate = max(t.o.Least, min(t.mu.rate, carried)/2)
	case t.mu.looks >= learnEvery:
		t.mu.rate, t.mu.resume = t.o.Least, t.mu.rate
	case took < some:
		t.mu.rate = min(t.o.Most, t.mu.rate*1.25)
	}
}

// Rate returns the present rate in bytes per second, and the foreground's 99th percentile when it was
// set, 0 if there were too few requests.
func (t *Throttle) Rate() (bytesPerSecond float64, p99 time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.serve()
	return t.mu.rate, t.mu.p99
}

// Throttle returns the throttle that all background work of the node shares.
func (r *Repairer) Throttle() *Throttle { return r.throttle }
