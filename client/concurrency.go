package client

// This file decides how many requests a client has in progress. It does no I/O and reads no clock. The TypeScript
// client has the same model, except for lateStep and cautiousStep, because it uses one endpoint at a time.
//
// No fixed number fits. Near nodes are fully used by a few requests, and thousands only wait there until they time
// out. Nodes that are 200 ms away need a thousand requests for 5,000 calls a second. The two differ in what further
// requests do to the latency: it grows if they wait for each other, and stays if they are only in transit. So the limit
// rises until the latency is twice that at the lowest limit.

import (
	"time"

	"dynamo/client/internal/route"
)

const (
	// limitStep is the change of the limit with one response. So it changes by half within one round trip.
	limitStep = 0.5
	// The average latency hides a node at which requests pile up, because that sends the fewest responses. So above
	// maxRampSlots, each response that has taken longer than maxLatency lowers the limit by lateStep.
	lateStep = 16 * limitStep
	// Such responses come only after a while. If the latency is already a third of maxLatency, the limit therefore
	// rises by cautiousStep there, or the requests would time out first.
	cautiousStep = limitStep / 8
	// coldStallTime allows for the handshakes before the first response.
	coldStallTime = time.Second
)

// concurrency is the limit for the requests in progress.
type concurrency struct {
	limit, lowest, highest float64
	// maxLatency keeps requests away from their timeouts if the latency is high even at the lowest limit.
	maxLatency time.Duration
	// recent is the latency of all requests, and unloaded that of those which have started within the lowest limit.
	recent, unloaded averageLatency
}

type averageLatency struct {
	value   time.Duration
	samples int
}

func (a *averageLatency) add(took time.Duration, maxSamples int) {
	a.samples = min(a.samples+1, maxSamples)
	a.value += (took - a.value) / time.Duration(a.samples)
}

// served records a response. load is the number of requests that were in progress after this one had started.
func (c *concurrency) served(load int, took time.Duration) {
	// An average covers one response for each slot, because requests can differ widely, for example in the
	// distance to their replicas.
	c.recent.add(took, int(c.limit))
	if float64(load) <= c.lowest {
		c.unloaded.add(took, int(c.lowest))
	} else if c.recent.value < c.unloaded.value {
		c.unloaded.add(c.recent.value, int(c.lowest)) // the first requests were slow for another reason, such as handshakes
	}
	floor := max(c.lowest, maxRampSlots)
	isHigh := c.limit > floor
	switch {
	case isHigh && took > c.maxLatency:
		c.limit = max(c.limit-lateStep, floor)
	case c.recent.value > min(2*c.unloaded.value, c.maxLatency):
		c.lower()
	case c.limit >= float64(2*load): // the response says nothing about a much higher load
	case isHigh && c.recent.value > c.maxLatency/3:
		c.raise(cautiousStep)
	default:
		c.raise(limitStep)
	}
}

func (c *concurrency) lower() { c.limit = max(c.limit-limitStep, c.lowest) }

func (c *concurrency) raise(requests float64) { c.limit = min(c.limit+requests, c.highest) }

// seemsDistant reports whether a time without responses calls for maxRampSlots. Fully used nodes answer in a steady
// stream, and distant ones in waves. In case they are only busy, that many requests must still stay within maxLatency.
func (c *concurrency) seemsDistant(silence time.Duration) bool {
	isGap := c.recent.samples > 0 && silence >= max(c.recent.value/2, route.MinOverdue)
	latencyIfBusy := time.Duration(float64(c.recent.value) * maxRampSlots / c.limit)
	return isGap && latencyIfBusy < c.maxLatency
}

// stallTime returns the time without any response after which the requests in progress count as stuck. By then, a
// silent endpoint is overdue, and further requests go to another.
func (c *concurrency) stallTime() time.Duration {
	if c.recent.samples == 0 {
		return coldStallTime
	}
	return max(route.OverdueFactor*c.recent.value, route.MinOverdue)
}
