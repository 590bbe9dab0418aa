package coordinator

import (
	"context"

	"dynamo/node/replica"
)

// overFutureTimestamp returns the write with which to retry after replica.ErrFutureTimestamp.
func (c *Coordinator) overFutureTimestamp(ctx context.Context, p plan, w replica.Write) replica.Write {
	if !c.s.ClockConfirmed() {
		w.Future = replica.FutureFollow
		return w
	}
	// A forwarded write has the time of another node, whose clock may be the wrong one.
	w.Future, w.Value.TimeMs = replica.FutureShift, uint64(c.s.Timestamp().UnixMilli())
	primaries := p.primaries()
	for _, id := range primaries {
		if id != c.s.Self && !c.s.Members.Reachable(id) {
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
