package route

// A client cannot tell a slow node from a distant one, but the other members can. A node that they find slow hands
// over its queues, and says so in each response. The client then prefers its other endpoints, and probes this one
// until a response lacks the header. The clients for TypeScript and Python do the same.
//
// A slow node works, so this is no State: it still comes before an endpoint that is overdue or has failed.

import (
	"sync/atomic"
	"time"
)

// slowProbePause is the time from a response of a slow node to its next probe.
const slowProbePause = time.Second

// slowMark records whether the latest response of an endpoint had the header X-Dynamo-Slow. It is safe for concurrent use.
type slowMark struct {
	// nextProbe is nil unless the endpoint is slow.
	nextProbe atomic.Pointer[time.Time]
}

func (m *slowMark) isSet() bool { return m.nextProbe.Load() != nil }

// observe records the outcome of an attempt or a probe.
func (m *slowMark) observe(o Outcome) {
	switch {
	case !o.HasResponse:
	case o.IsSlow:
		m.nextProbe.Store(new(time.Now().Add(slowProbePause)))
	case m.isSet():
		m.nextProbe.Store(nil)
	}
}

// startProbe reports whether a probe is due. If so, the caller must send one.
func (m *slowMark) startProbe(now time.Time) bool {
	due := m.nextProbe.Load()
	if due == nil || now.Before(*due) {
		return false
	}
	return m.nextProbe.CompareAndSwap(due, new(now.Add(probeTimeout)))
}
