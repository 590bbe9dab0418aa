package route

// This file has what the client may ask and tell one endpoint.

import "time"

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

// Sent records the start of an attempt.
func (e *Endpoint) Sent(now time.Time, kind Kind) { e.health.sent(now, kind) }

// MarkSilent records that an attempt has had no response for too long.
func (e *Endpoint) MarkSilent() { e.health.failed(time.Now(), StateUnreachable) }
