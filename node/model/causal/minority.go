package causal

import "slices"

// An operation that runs without a majority of the key's primaries may have missed acknowledged writes.
// Its version gets a dot from a minority actor, so that every copy of the version, and its receipt, show that.
//
// A fragment is a version whose whole history is such operations. They started from no value, but the
// key may have had one:
//
//	primaries   a:1 = 62, expires at noon
//	fallback    fm:1 = 1                      A client has added 1. The merge gives 63, which expires at noon.
//
// For causality a minority actor is an ordinary one, so it needs no storage format.

// minorityBit distinguishes the Seq of a minority actor from that of the actor from which it is derived.
const minorityBit = 1 << 61

// InMinority reports whether a issues the dots of operations that have run without a majority.
func (a Actor) InMinority() bool { return a.Seq&minorityBit != 0 }

// minority returns the actor with which the owner of a stores such operations.
func (a Actor) minority() Actor {
	a.Seq |= minorityBit
	return a
}

// NeedsNewActor reports whether b must not be stored in an object with this context by the actor own. Garbage
// collection does not keep minority actors open, so one that the context lacks may have issued dots before.
func (b *Batch) NeedsNewActor(context Context, own Actor) bool {
	hasMinorityDraft := slices.ContainsFunc(b.Drafts, func(d Draft) bool { return d.InMinority })
	return hasMinorityDraft && context.Counter(own.minority()) == 0
}

// IsFragment reports whether v is the result of operations that have not seen the key's value, if it has one.
func (v *Version) IsFragment() bool {
	if v.History == nil || len(v.Label) == 0 || !v.Label[0].Actor.InMinority() {
		return false
	}
	return !slices.ContainsFunc(v.History.Seen.All(), func(r Range) bool { return !r.Actor.InMinority() })
}

// IsFragment reports whether a reader of o may be shown only fragments. Deferred writes do not count, because
// a reader may have to leave them out.
func (o Object) IsFragment() (found bool) {
	for i := range o.Versions {
		switch v := &o.Versions[i]; {
		case v.IsFragment():
			found = true
		case !v.Deferred():
			return false
		}
	}
	return found
}

// lacksDeadline reports whether the writers of v have neither set a deadline nor read one.
func (v *Version) lacksDeadline() bool { return !v.OwnTTL && v.IsFragment() }

// lacksMetadata is like lacksDeadline, for the metadata.
func (v *Version) lacksMetadata() bool { return len(v.Metadata) == 0 && v.IsFragment() }

// withInheritedDeadlines gives each fragment that lacks a deadline the one that its operations would have
// kept: that of the other siblings, as far as they were alive then.
func withInheritedDeadlines(siblings []Version) []Version {
	out := siblings
	for i := range siblings {
		fragment := &siblings[i]
		if fragment.Deleted || !fragment.lacksDeadline() {
			continue
		}
		var alive []Version
		for _, v := range siblings {
			isTombstone := v.Deleted && !v.Expired
			hadExpired := v.ExpiresMs != 0 && v.ExpiresMs <= fragment.TimeMs
			if !isTombstone && !hadExpired && !v.lacksDeadline() {
				v.Deleted = false // an expiry marker was still a value then
				alive = append(alive, v)
			}
		}
		if len(alive) > 0 {
			out = slices.Clone(out)
			out[i].ExpiresMs = lastDeadline(alive)
		}
	}
	return out
}
