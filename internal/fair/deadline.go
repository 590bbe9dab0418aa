package fair

import (
	"context"
	"math"
	"time"
)

// MaxWaitFor returns how long a request with the given timeout should wait for a resource. The other half of its
// time is left for the work.
func MaxWaitFor(timeout time.Duration) time.Duration { return timeout / 2 }

// MaxWait is like MaxWaitFor, for the time that remains until the deadline of ctx. Without a deadline, it returns
// the largest duration.
func MaxWait(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return math.MaxInt64
	}
	return MaxWaitFor(time.Until(deadline))
}

// LateAfter returns how long a request with the given timeout can wait in a queue before newer ones go first.
//
// It must be well above MaxWaitFor. Under overload, a caller that admits requests by that limit keeps the wait close
// to it. If those requests counted as late, newer ones would pass them until they time out.
func LateAfter(timeout time.Duration) time.Duration { return timeout / 4 * 3 }
