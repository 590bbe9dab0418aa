package cluster

// A member lags if all of its answers take much longer than they did a few minutes ago. So neither a distant member
// lags, nor a busy one, which answers some requests at once. Package slownode decides what follows from a lag.

import (
	"slices"
	"time"
)

const (
	// lagMargin is the delay from which a forwarded write, which has four round trips, takes 300 ms.
	lagMargin = 75 * time.Millisecond
	// lagPeriod is the least time between the first and the last of the slow probes that show a lag. It excludes a
	// member that resumes after a pause and answers all at once.
	lagPeriod = 200 * time.Millisecond
	// usualRTTWindow is the measurement window of the usual round trip. A lag that has lasted for one to two windows
	// is the member's new distance.
	usualRTTWindow = 2 * time.Minute
	// lagMemory is how long a member lags after its next answer was due. From then on it is merely silent.
	lagMemory = time.Second
)

// isLate reports whether a response time is far above the member's usual one.
func (v *memberHealth) isLate(took time.Duration) bool {
	usual := v.usualRTT.shortest()
	return usual > 0 && took > 2*usual+lagMargin
}

// presentRTT is the expected round trip, but follows a rise as soon as probes have shown it for lagPeriod.
func (v *memberHealth) presentRTT() time.Duration {
	if run := v.rtt.slow; run.probes > 1 && run.length >= lagPeriod {
		return run.shortest
	}
	return v.rtt.shortest()
}

func (v *memberHealth) lags(now time.Time) bool {
	rtt := v.presentRTT()
	return v.isLate(rtt) && now.Sub(v.lastRoundTrip).Abs() < rtt+lagMemory
}

// checkForLag asks for a probe after a request has been open for some time, unless a prompt answer has arrived
// meanwhile. Only a probe can tell a lag from a request that is slow by nature.
func (v *memberHealth) checkForLag(now time.Time, open time.Duration) (needsProbe bool) {
	isExpected := v.isLate(v.rtt.shortest())
	if !isExpected && now.Sub(v.lastPrompt) >= open {
		v.mayLag = true
	}
	return v.mayLag
}

// Lagging returns the members that lag, in the order of their ids.
func (s *State) Lagging() (ids []string) {
	now := s.health.now()
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	for id, v := range s.health.mu.members {
		if v.lags(now) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// LagSeen returns a channel that receives a value after an answer of a member that lags. It is for one receiver.
func (s *State) LagSeen() <-chan struct{} { return s.health.lagSeen }

// RoundTrips returns a member's present round-trip time, and the usual one of the last minutes.
func (s *State) RoundTrips(id string) (present, usual time.Duration) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	v := s.health.mu.members[id]
	return v.presentRTT(), v.usualRTT.shortest()
}

// RaiseDistance adopts a longer round-trip time that the member has just measured. Until its own probes had shown the
// rise, this node would take the member for silent.
func (s *State) RaiseDistance(id string, rtt time.Duration) {
	now := s.health.now()
	s.health.update(id, func(v *memberHealth) {
		if v.rtt.isSlow(rtt) {
			v.rtt.raise(now, rtt)
			v.markResponsive(now)
		}
	})
}
