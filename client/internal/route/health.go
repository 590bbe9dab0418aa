package route

// This file has the model of an endpoint's health. It does no I/O and reads no clock. The clients for TypeScript
// and Python have the same model, and client/testdata/health.txt tests all three.
//
// A mistake of the model only moves requests to another node, or costs a copy of one. No request is given up
// because of it, so its limits can be far below any timeout.

import (
	"slices"
	"sync"
	"time"
)

const (
	// OverdueFactor times its usual latency, and at least MinOverdue, is the time after which an endpoint is overdue.
	OverdueFactor, MinOverdue = 4, 25 * time.Millisecond
	// A copy of a request costs the nodes work, so it waits longer.
	copyFactor, minCopyDelay = 8, 100 * time.Millisecond
	// assumedLatency stands for the usual latency until that is measured.
	assumedLatency = 25 * time.Millisecond
	// The first coldSamples may include a handshake, so the lowest of them counts. Each later one has a
	// weight of 1/averagedSamples.
	coldSamples, averagedSamples = 3, 8

	// probeTimeout limits the check of one address.
	probeTimeout = 3 * time.Second
	// minHealthPause is the pause before each probe. It lets a node notice that it is cut off from its peers.
	// It doubles up to maxHealthPause for an endpoint that passes its probes, but serves nothing.
	minHealthPause, maxHealthPause = 500 * time.Millisecond, 16 * time.Second
)

// Kind groups requests of similar latency. Between distant zones, for example, a read may take 1 ms
// and a conditional write 200 ms.
type Kind int

const (
	// KindUntimed is a request whose duration says nothing about its node, such as a long poll.
	KindUntimed Kind = iota
	// KindRead is the read of one key.
	KindRead
	// KindWrite is a put or a delete without a condition.
	KindWrite
	// KindQueued is an operation or a conditional write.
	KindQueued
	// KindBulk is a batch or a page of a scan.
	KindBulk
	kinds
)

// State orders endpoints, the best first.
type State int

const (
	// StateHealthy means that nothing speaks against the endpoint.
	StateHealthy State = iota
	// StateOverdue means that the endpoint owes a response, and has served nothing for unusually long.
	StateOverdue
	// StateUnavailable means that it has answered that it cannot serve.
	StateUnavailable
	// StateUnreachable means that its latest attempt or probe got no response.
	StateUnreachable
)

// health is what a client knows about one endpoint. It is safe for concurrent use.
type health struct {
	mu struct {
		sync.Mutex
		latency [kinds]time.Duration
		samples [kinds]int
		// due is the time from which the endpoint is not healthy, or zero.
		due time.Time
		// failure is the state after the latest failure, or StateHealthy.
		failure State
		// probeEnd is when the latest probe has ended, or will time out.
		probeEnd time.Time
		// probePause is zero until a probe has passed, and again after a request is served.
		probePause time.Duration
	}
}

func (h *health) usualLatencyLocked(kind Kind) time.Duration {
	if h.mu.samples[kind] > 0 {
		return h.mu.latency[kind]
	}
	return max(assumedLatency, slices.Max(h.mu.latency[:]))
}

func (h *health) usualLatency(kind Kind) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.usualLatencyLocked(kind)
}

func (h *health) overdueAfterLocked(kind Kind) time.Duration {
	return max(OverdueFactor*h.usualLatencyLocked(kind), MinOverdue)
}

// copyDelay returns how long a request waits for this endpoint alone.
func (h *health) copyDelay(kind Kind) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(copyFactor*h.usualLatencyLocked(kind), minCopyDelay)
}

func (h *health) state(now time.Time) State {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.due.IsZero() || now.Before(h.mu.due) {
		return h.mu.failure
	}
	return max(h.mu.failure, StateOverdue)
}

// sent records the start of an attempt.
func (h *health) sent(now time.Time, kind Kind) {
	if kind == KindUntimed {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	due := now.Add(h.overdueAfterLocked(kind))
	if h.mu.due.IsZero() || due.Before(h.mu.due) {
		h.mu.due = due
	}
}

// served records a response that shows a working node.
func (h *health) served(kind Kind, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.due, h.mu.failure, h.mu.probePause = time.Time{}, StateHealthy, 0
	latency, samples := &h.mu.latency[kind], h.mu.samples[kind]
	switch {
	case kind == KindUntimed:
		return
	case samples == 0:
		*latency = took
	case samples < coldSamples:
		*latency = min(*latency, took)
	default:
		// The limit keeps one long stall from hiding the next.
		*latency += (min(took, h.overdueAfterLocked(kind)) - *latency) / averagedSamples
	}
	h.mu.samples[kind] = min(samples+1, coldSamples)
}

// failed records an attempt that leaves the endpoint in StateUnavailable or StateUnreachable.
func (h *health) failed(now time.Time, state State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.due = now // restarts the pause, or a probe could bring the endpoint back in time for the retry
	h.mu.failure = state
}

// startProbe reports whether a probe is due. If so, the caller must send one.
func (h *health) startProbe(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	pause := max(h.mu.probePause, minHealthPause)
	if h.mu.due.IsZero() || now.Sub(h.mu.due) < pause || now.Sub(h.mu.probeEnd) < pause {
		return false
	}
	h.mu.probeEnd = now.Add(probeTimeout)
	return true
}

// probed records the state that a probe has found.
func (h *health) probed(now time.Time, state State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.probeEnd = now
	if h.mu.due.IsZero() || now.Before(h.mu.due) {
		return // it has served a request meanwhile, which says more
	}
	h.mu.failure = state
	if state == StateHealthy {
		h.mu.due = time.Time{}
		h.mu.probePause = min(2*max(h.mu.probePause, minHealthPause), maxHealthPause)
	}
}
