package conflict

import (
	"dynamo/node/config"
	"dynamo/node/model/causal"
)

// Visible returns o as readers see it at the given time, with markers in place of expired values.
// Under lww an expired winner goes on hiding the other versions. An object that expires as a whole gets no markers, so the
// caller must check the deadline of its merged value; see [causal.Object.ExpiresInReplay].
func (p Policy) Visible(o causal.Object, nowMs uint64) causal.Object {
	if p.Conflict == config.PolicyResolver && p.Remembers && o.ExpiresInReplay() {
		return o
	}
	if o = o.Expire(nowMs); p.Conflict == config.PolicyLWW && o.HasMarker() {
		return o.Last()
	}
	return o
}

// Shown is like Visible, for a caller that plans no write. It has markers also if o has expired as a whole, unless only a merge
// can tell that.
func (p Policy) Shown(o causal.Object, nowMs uint64) causal.Object {
	return p.Visible(o, nowMs).Expire(nowMs)
}

// WithoutMarkers returns o without its expiry markers and the versions that they hide.
func (p Policy) WithoutMarkers(o causal.Object) causal.Object {
	return p.Visible(o, 0).WithoutMarkers()
}
