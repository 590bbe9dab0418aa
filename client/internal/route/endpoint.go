package route

import (
	"sync/atomic"
	"time"
)

// Endpoint is an address, with what the client knows about it. It is safe for concurrent use.
type Endpoint struct {
	url    string
	health health
	slow   slowMark
	// sharedProbe is the latest probe of StateSince, or nil.
	sharedProbe atomic.Pointer[sharedProbe]
	// responder is the node ID in the latest response, which may be empty. It is nil before the first one.
	responder atomic.Pointer[string]
	// advertised is true if the URL comes from the cluster, and not from Options.URLs. Such an
	// endpoint gets requests only while its node is identified.
	advertised bool
	// node is the ID of the node that a probe of the router has found here. It is nil before that, and
	// after a request has had no response or one from another node.
	node atomic.Pointer[string]
	// isReportedAvoided is true if the client's latest notice has reported the endpoint as avoided.
	isReportedAvoided atomic.Bool
}

// URL returns the base URL.
func (e *Endpoint) URL() string { return e.url }

// State returns the endpoint's health.
func (e *Endpoint) State(now time.Time) State { return e.health.state(now) }

// IsSlow reports whether the other members find the endpoint's node slow.
func (e *Endpoint) IsSlow() bool { return e.slow.isSet() }

// UsualLatency returns how long the endpoint takes for a kind of request.
func (e *Endpoint) UsualLatency(kind Kind) time.Duration { return e.health.usualLatency(kind) }

// CopyDelay returns how long a request waits for this endpoint alone.
func (e *Endpoint) CopyDelay(kind Kind) time.Duration { return e.health.copyDelay(kind) }

// SetReportedAvoided records whether the application is told that e is avoided. It reports whether that is news.
func (e *Endpoint) SetReportedAvoided(isAvoided bool) bool {
	return e.isReportedAvoided.CompareAndSwap(!isAvoided, isAvoided)
}

func (e *Endpoint) identified() bool { return e.node.Load() != nil }

// forget stops routing to e until the router has identified its node again.
func (e *Endpoint) forget() { e.node.Store(nil) }

// Sent records the start of an attempt.
func (e *Endpoint) Sent(now time.Time, kind Kind) { e.health.sent(now, kind) }

// MarkSilent records that an attempt has had no response for too long.
func (e *Endpoint) MarkSilent() { e.health.failed(time.Now(), StateUnreachable) }

// Observe records the outcome of an attempt.
func (e *Endpoint) Observe(kind Kind, started time.Time, o Outcome) {
	e.checkIdentity(o)
	e.slow.observe(o)
	switch {
	case o.IsOverloaded:
		e.health.served(KindUntimed, 0) // an overloaded node refuses much faster than it works
	case o.State == StateHealthy:
		e.health.served(kind, time.Since(started))
	case !o.IsCanceled && !o.LacksToken:
		e.health.failed(time.Now(), o.State)
	}
}

// checkIdentity records which node has responded. After a failed connection, the address may lead to another server.
func (e *Endpoint) checkIdentity(o Outcome) {
	if o.HasResponse && !e.hasRespondedAs(o.Node) {
		e.responder.Store(new(o.Node))
	}
	switch node := e.node.Load(); {
	case node == nil, o.IsCanceled:
	case !o.HasResponse, o.Node != *node:
		e.forget()
	}
}

func (e *Endpoint) hasRespondedAs(node string) bool {
	responder := e.responder.Load()
	return responder != nil && *responder == node
}
