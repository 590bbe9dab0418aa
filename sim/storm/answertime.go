package storm

// A node whose disk hangs must still answer within the timeout of a request. The default timeout is longer between
// distant nodes, and while a resolver is being loaded. The checker computes it from the plan, and asks no node.

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"dynamo/sim/plan"
)

const (
	// lateAnswerTime is how far a node whose disk hangs may exceed the timeout of a request.
	lateAnswerTime = 250 * time.Millisecond
	// timeoutRoundTrips is the number of round trips that the default timeout covers.
	timeoutRoundTrips = 12
	// delayMemory is how long a node may take to measure that messages are no longer delayed.
	delayMemory = 2 * time.Second
)

// checkAnswerTime reports a violation if a node whose disk hangs has answered the request of a key too late.
func (r *run) checkAnswerTime(c call, req *http.Request) {
	hasPlainTimeout := strings.HasPrefix(req.URL.Path, "/v1/kv/") && c.name.key != "" && !req.URL.Query().Has("wait")
	if !hasPlainTimeout || !r.uptime.node(c.via).hung.since(c.began) {
		return
	}
	if took := r.elapsed() - c.began; took > cmp.Or(c.timeout, r.defaultTimeout(c))+lateAnswerTime {
		r.violation(QuorumIsEnough, c.name.String(), "%s, whose disk hangs, has answered a request of %.3fs after %v", c.via, c.began.Seconds(), took)
	}
}

// defaultTimeout returns the longest timeout that a call may have got if it has set none.
func (r *run) defaultTimeout(c call) time.Duration {
	if r.mayLoadResolver(c) {
		return r.limits.MaxTimeout
	}
	roundTrip := r.longestRoundTrip + 2*r.longestDelaySince(c.began-delayMemory)
	return min(max(r.limits.RequestTimeout, timeoutRoundTrips*roundTrip), r.limits.MaxTimeout)
}

// longestDelaySince returns the most that the network has added to the latency of a message since a given time.
func (r *run) longestDelaySince(t time.Duration) time.Duration {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	longest := healthyNetwork().MaxDelay
	for i, active := range r.uptime.faults {
		if active.since(t) {
			longest = max(longest, longestDelay(r.plan.Faults[i]))
		}
	}
	return longest
}

func longestDelay(f plan.Fault) time.Duration {
	faults := networkFaults(f)
	return faults.MaxDelay + faults.LateBy
}

// mayLoadResolver reports whether the plan gives the coordinator of a call a reason to load the keyspace's resolver.
func (r *run) mayLoadResolver(c call) bool {
	hasResolver := func(w workload) bool { return w.keyspace == c.name.keyspace && w.resolver != "" }
	if !slices.ContainsFunc(r.resolverTargets(), hasResolver) {
		return false
	}
	n := r.uptime.node(c.via)
	startedInRun := n.boots > 1 || n.joinedAt > 0
	// A load that the disk has interrupted lasts as long as the disk hangs.
	isStarting := startedInRun && min(c.began, n.hung.began) < max(n.bootedAt, n.joinedAt)+slowStartTime
	r.uptime.Lock()
	defer r.uptime.Unlock()
	return isStarting || n.isReplaced || slices.Contains(r.uptime.changedResolvers, c.name.keyspace)
}
