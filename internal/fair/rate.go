package fair

import "time"

// minRatePeriod is the shortest period over which a serviceRate is measured. In a shorter one, a single pause of
// the process would look like overload.
const minRatePeriod = 500 * time.Millisecond

// serviceRate measures how fast the waiters of a user are served, as long as there are any.
//
// The duration of a lease would tell too little. The rate also depends on the other users, and on how long a
// goroutine that has been served waits for a processor.
type serviceRate struct {
	// served waiters have got their lease since start.
	start  time.Duration
	served float64
}

// count records that a waiter has been served.
func (r *serviceRate) count(now time.Duration) {
	r.served++
	if period := now - r.start; period >= 2*minRatePeriod {
		// Forget half of the past, so that the rate follows changes.
		r.start += period / 2
		r.served /= 2
	}
}

// timeToServe estimates how long it takes to serve n waiters. It returns 0 if the rate is not known yet.
func (r *serviceRate) timeToServe(n int, now time.Duration) time.Duration {
	period := now - r.start
	if period < minRatePeriod {
		return 0
	}
	// The next waiter counts as served, which errs toward a short time and avoids a division by zero.
	return time.Duration(float64(period) * float64(n) / (r.served + 1))
}
