package accept

import (
	"time"

	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
)

// setDeadline converts the TTL of a client's write into an expiry deadline, which no other node changes.
func (a *Gate) setDeadline(w *learn.State) {
	if w.HasDeadline {
		return
	}
	// OwnTTL tells a later put with Keep.TTL that the deadline is the client's choice, and not the
	// keyspace's default. It tells a merge the same about an operation that has not read a deadline.
	overridesDefault := w.TTL != nil || w.Value.ExpiresMs != 0
	w.Value.OwnTTL = overridesDefault && (w.Plan.Keyspace.TTL > 0 || w.Operation)
	if w.Value.Deleted || w.Value.ExpiresMs != 0 {
		return
	}
	w.KeepDeadline = w.Operation && w.TTL == nil
	ttl := w.Plan.Keyspace.TTL
	if w.TTL != nil {
		ttl = *w.TTL
	}
	if ttl <= 0 {
		return
	}
	switch hasPassed := w.RetryAge >= ttl; {
	case !buildsOnPresentValue(w.Change), hasPassed && w.KeepDeadline:
		// The deadline applies only to a value that the write brings or creates. It counts from the first attempt, so
		// that a retry does not revive that value.
		ttl -= w.RetryAge
	case hasPassed && !w.HasCondition(): // with a condition, the vote finds an earlier attempt
		w.KeepDeadline = true // see kv.Write.IsOverdue
	}
	w.Value.ExpiresMs = a.Expiry.DeadlineMs(ttl)
}

// buildsOnPresentValue reports whether a write changes the value that the key has now. Other clients may have written
// that value since the first attempt, so the age of a retry must not shorten its life.
func buildsOnPresentValue(ch classify.Change) bool {
	return !ch.IfNoneMatch && (ch.Operation || ch.HasCondition())
}

// isLate reports whether a client's request is a retry from beyond the horizon.
func (a *Gate) isLate(w *learn.State) bool {
	return w.RetryAge > 0 && !a.InHorizon(w.Plan.Target.KeyspaceID, w.RetryAge)
}

// earliestAttemptMs returns kv.Write.FirstAttemptMs for a client's request that has its timestamp.
func (a *Gate) earliestAttemptMs(w *learn.State) uint64 {
	switch {
	case !w.Late || w.Base == nil || w.IdempotencyKey == "" || w.IsKeyOfUser:
		return 0
	case w.Base.TimeMs != 0:
		return min(w.Base.TimeMs, w.Value.TimeMs-min(w.Value.TimeMs, uint64(w.RetryAge.Milliseconds())))
	}
	// Clients round the age down to seconds. One percent allows for the duration of the request, and for the clocks.
	age := w.RetryAge + time.Second + w.RetryAge/100
	return w.Value.TimeMs - min(w.Value.TimeMs, uint64(age.Milliseconds()))
}
