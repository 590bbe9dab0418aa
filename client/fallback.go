package client

// A caller with a deadline often has a fallback: a page that has two seconds asks its database if the cache
// fails. Retries that lasted until the deadline would leave no time for that. So the retries that only wait for
// the end of an outage stop when half of the caller's time has passed, unless the caller has set RetryTimeout.
//
// A write that may have been stored is repeated for the whole time, because its caller needs the outcome.

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// fallbackKey is the context key of a fallback time that withCallTimeout has computed. The deadline that it
// adds belongs to the call alone, and so leaves nothing to the caller.
type fallbackKey struct{}

// fallbackTime returns when half of the time until the caller's deadline has passed, or zero if there is none.
func fallbackTime(ctx context.Context) time.Time {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return time.Time{}
	}
	if computed, ok := ctx.Value(fallbackKey{}).(time.Time); ok {
		return computed
	}
	return deadline.Add(-time.Until(deadline) / 2)
}

// isOutage reports whether no node has seen the request, because none could be reached or a proxy limits the rate.
func isOutage(err error) bool {
	e, responded := errors.AsType[*Error](err)
	return isConnectionFailure(err) || (responded && e.Status == http.StatusTooManyRequests)
}

// leavesTimeAfter reports whether the retries after err end at the fallback time.
func (f *failover) leavesTimeAfter(err error) bool {
	return f.isPlain || (!f.maybeStored && isOutage(err))
}

// limitRetry returns the context for an attempt that follows a failed one. A read ends at the fallback time. A
// write does not, because its outcome would then be unknown.
func (f *failover) limitRetry(ctx context.Context) (context.Context, context.CancelFunc) {
	if !f.isPlain || !isRead(f.request.Method) || f.backoff.fallbackAt.IsZero() {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, f.backoff.fallbackAt)
}

// runAgain makes a further pass. If the fallback time interrupts it, the outcome of the previous pass stands.
func (f *failover) runAgain(ctx context.Context, previous *Response, previousErr error) (*Response, error) {
	limited, cancel := f.limitRetry(ctx)
	defer cancel()
	resp, err := f.run(limited)
	if errors.Is(err, context.DeadlineExceeded) && limited.Err() != nil && ctx.Err() == nil {
		return previous, previousErr
	}
	return resp, err
}
