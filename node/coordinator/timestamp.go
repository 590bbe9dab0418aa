package coordinator

import (
	"context"

	"dynamo/node/replica"
)

// futureTimestampRetry returns the write with which to retry after replica.ErrFutureTimestamp.
func (c *Coordinator) futureTimestampRetry(ctx context.Context, p plan, w replica.Write) replica.Write {
	if !c.settings.ClockConfirmed() {
		w.Future = replica.FutureFollow
		return w
	}
	// A forwarded write has the time of another node, whose clock may be the wrong one.
	w.Future, w.Value.TimeMs = replica.FutureShift, uint64(c.settings.Timestamp().UnixMilli())
	primaries := p.primaries()
	for _, id := range primaries {
		if id != c.settings.Self && !c.settings.Members.Reachable(id) {
			return w
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.hedgeDelay(primaries...))
	defer cancel()
	p.r, p.sets, p.localR, p.sloppy = len(primaries), nil, false, false
	if o, err := c.read(ctx, p); err == nil {
		w.Future, w.Fetched = replica.FutureReset, w.Fetched.Join(o)
	}
	return w
}
