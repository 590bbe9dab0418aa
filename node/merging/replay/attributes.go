package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// A merged value has the latest deadline of its siblings, and the metadata of the newest. But a sibling need not
// be concurrent with the others. A deferred write does not supersede its parent, and neither does a retry
// supersede a first attempt that was stored elsewhere:
//
//	a:1 ─┬─ b:1 = x, no deadline                       The first attempt, on an isolated node.
//	     └─ a:2 = x, no deadline ── a:3 = y, 10 min    Its retry, and the client's next write.
//
// The client has replaced x, so b:1 must not make y permanent. Such a sibling is outdated: another one has all its
// writes, by dot or by id, and more.
//
// Nor does a sibling count if its writes have only kept an attribute that a concurrent write has set. Either order
// of the two requests would end with the new attribute:
//
//	a:1 ─┬─ a:2 = a put with a TTL of 3 s
//	     └─ b:1 = an operation, no deadline      The merge expires after 3 s.

// maxOutdatedDots limits the versions that only an outdated sibling has, and thus the searches for their retries.
const maxOutdatedDots = 64

// withAttributes gives the merge of some siblings the deadline and metadata of those that are not outdated.
func (r *Replayer) withAttributes(merged causal.Value, siblings []version) causal.Value {
	sources := make([]version, 0, len(siblings))
	for _, v := range siblings {
		outdates := func(w version) bool {
			return attributesDiffer(v.Value, w.Value) && r.hasWritesOf(w.seen, v.seen) && !r.hasWritesOf(v.seen, w.seen)
		}
		if !slices.ContainsFunc(siblings, outdates) {
			sources = append(sources, v)
		}
	}
	return r.withSetAttributes(merged, sources)
}

// Deadline returns the deadline that Merge gives the value of o, or 0 for none. It needs no resolver.
func Deadline(o causal.Object, log Log) uint64 {
	r := New(o, log, Resolver{})
	return r.withAttributes(causal.Value{}, r.siblings()).ExpiresMs
}

// Attributes returns a value with the deadline and metadata that the merge of some siblings has.
func (r *Replayer) Attributes(siblings []causal.Version) causal.Value {
	sides := make([]version, len(siblings))
	for i := range siblings {
		sides[i] = newVersion(&siblings[i])
	}
	return r.withSetAttributes(causal.Value{}, sides)
}

// withSetAttributes gives the merge of some sides the deadline and metadata of those that have a say in them.
func (r *Replayer) withSetAttributes(merged causal.Value, sides []version) causal.Value {
	merged = merged.WithAttributesOf(versionsOf(sides)...)
	if merged.Deleted || r.resolver.IgnoresAncestor {
		return merged
	}
	if setters := r.withSay(sides, sameMetadata, setsMetadata); !sameSides(setters, sides) {
		merged.Metadata = merged.WithAttributesOf(versionsOf(setters)...).Metadata
	}
	setters := r.withSay(sides, sameDeadline, setsDeadline)
	if sameSides(setters, sides) {
		return merged
	}
	set := merged.WithAttributesOf(versionsOf(setters)...)
	isTooLate := func(v version) bool { return !v.Deleted && set.ExpiresMs != 0 && v.TimeMs >= set.ExpiresMs }
	if slices.ContainsFunc(sides, isTooLate) && !slices.ContainsFunc(setters, isTooLate) {
		// That write should have started the key anew. It must not expire with a deadline that had already passed.
		r.addMark(InexactExpired)
		return merged
	}
	merged.ExpiresMs, merged.OwnTTL = set.ExpiresMs, set.OwnTTL
	return merged
}

func sameSides(a, b []version) bool {
	return slices.EqualFunc(a, b, func(v, w version) bool { return v.Version == w.Version })
}

func versionsOf(sides []version) []causal.Version {
	out := make([]causal.Version, len(sides))
	for i, v := range sides {
		out[i] = *v.Version
	}
	return out
}

// sameFunc reports whether two values agree in one attribute.
type sameFunc func(a, b causal.Value) bool

// setsFunc reports whether the write s sets an attribute, in a merge with the value other.
type setsFunc func(s causal.Summary, other *causal.Value) bool

func setsMetadata(s causal.Summary, _ *causal.Value) bool {
	return !s.Deleted && !s.Flags.Has(causal.KeepsMetadata)
}

// setsDeadline counts the renewal of the keyspace's ttl, unless the other side has a deadline that it would have kept.
func setsDeadline(s causal.Summary, other *causal.Value) bool {
	keeps := s.Flags.Has(causal.KeepsDeadline) || (s.Flags.Has(causal.RenewsDeadline) && other.OwnTTL)
	return !s.Deleted && !keeps
}

// withSay returns the sides that no other side overrules in one attribute. At least one of them has a value, if any
// side has.
func (r *Replayer) withSay(sides []version, same sameFunc, sets setsFunc) []version {
	isOverruled := func(v version) bool {
		return !v.Deleted && slices.ContainsFunc(sides, func(w version) bool {
			return !w.Deleted && !same(v.Value, w.Value) && r.overrules(w, v, sets)
		})
	}
	kept := sides
	if slices.ContainsFunc(sides, isOverruled) {
		kept = slicesx.Without(sides, isOverruled)
	}
	if slicesx.All(kept, func(v version) bool { return v.Deleted }) {
		return sides
	}
	return r.withoutOverwritten(kept, same, sets)
}

// overrules reports whether w has a write that sets an attribute, while the writes that only v has keep it. It is
// false if that is not known, or if none of those has flags, as before storage format 7.
func (r *Replayer) overrules(w, v version, sets setsFunc) bool {
	if v.History != nil && v.kind().IsWrite() && v.Change().Flags.OfClient() == 0 {
		return false // the usual case needs no search
	}
	// Two attempts of one write cancel out.
	settersOfV := make(map[causal.WriteID][]causal.Dot)
	hasFlags := false
	err := r.scanOwnWrites(v, w, func(s causal.Summary) {
		hasFlags = hasFlags || s.Flags.OfClient() != 0
		if sets(s, &w.Value) {
			settersOfV[s.ID] = append(settersOfV[s.ID], s.Dot)
		}
	})
	if err != nil || !hasFlags {
		return false
	}
	hasSetter := false
	retried := make(map[causal.WriteID]bool)
	// If versions are missing, those that are found may still have a setter.
	_ = r.scanOwnWrites(w, v, func(s causal.Summary) {
		if len(settersOfV[s.ID]) > 0 {
			retried[s.ID] = true
		} else {
			hasSetter = hasSetter || sets(s, &v.Value)
		}
	})
	var unmatched []causal.Dot
	for id, dots := range settersOfV {
		if !retried[id] {
			unmatched = append(unmatched, dots...)
		}
	}
	return hasSetter && r.sharesAttemptsOf(w, v, causal.DotsOf(unmatched...))
}

// sharesAttemptsOf reports whether the history that w and v share has another attempt of each of some writes that only v
// has. That cannot hold for v itself, which has seen all of that history. Either side may be a draft.
func (r *Replayer) sharesAttemptsOf(w, v version, onlyV causal.Dots) bool {
	return onlyV.Intersect(v.Label).Empty() && r.hasAttemptsOf(w.seen.Intersect(v.seen), v.seen, onlyV)
}

// scanOwnWrites visits the writes that v has and other lacks. v may be a draft that is not part of the plan yet.
func (r *Replayer) scanOwnWrites(v, other version, visit func(causal.Summary)) error {
	dots := v.seen.Minus(other.seen)
	if v.HasChange() && v.kind().IsWrite() && v.Label.SubsetOf(dots) {
		visit(v.Summary())
		dots = dots.Minus(v.Label)
	}
	return r.scanWrites(dots, visit)
}

// asSeenByClient returns the draft v with the history that its client had seen. That of a detached token has more.
func (r *Replayer) asSeenByClient(v version, t causal.Token) version {
	if v.kind() == causal.KindDetached {
		if last, ok := r.lookup(t.Written); ok {
			v.seen = last.seen.Union(v.Label)
		}
	}
	return v
}

// hasWritesOf reports whether the history w has an attempt of each write in the history v. An attempt from a
// minority does not stand for one from a majority that has seen more, because it may have kept stale attributes.
func (r *Replayer) hasWritesOf(w, v causal.Dots) bool { return r.hasAttemptsOf(w, v, v.Minus(w)) }

// hasAttemptsOf is like hasWritesOf, for some of the writes that only v has.
func (r *Replayer) hasAttemptsOf(w, v, onlyV causal.Dots) bool {
	if onlyV.Empty() {
		return true
	}
	// A merge that ignores ancestors must not depend on the version log.
	if r.resolver.IgnoresAncestor || onlyV.Exceeds(maxOutdatedDots) {
		return false
	}
	var writes []causal.Summary
	if r.scanWrites(onlyV, func(s causal.Summary) { writes = append(writes, s) }) != nil {
		return false
	}
	for _, s := range writes {
		// The id of a write without a context may be only a hash of its value.
		if s.ID == (causal.WriteID{}) || s.Kind == causal.KindNoContext {
			return false
		}
		// If v has merged both attempts, the other one is in both histories. Only that of s itself cannot have it.
		before := v
		r.fetch(causal.DotsOf(s.Dot))
		if attempt, ok := r.lookup(s.Dot); ok {
			before = r.complete(attempt.seen)
		}
		dot, found, _ := r.findDuplicate(s.ID, w.Minus(before), r.startOf(onlyV)) // the merge reports missing versions
		mayBeStale := dot.Actor.InMinority() && !s.Dot.Actor.InMinority()
		if !found || (mayBeStale && !r.hasSeen(dot, before.Minus(causal.DotsOf(s.Dot)))) {
			return false
		}
	}
	return true
}

// hasSeen reports whether the version with a dot is known to have all of dots in its history.
func (r *Replayer) hasSeen(dot causal.Dot, dots causal.Dots) bool {
	found, err := r.versions(causal.DotsOf(dot))
	return err == nil && dots.SubsetOf(found[0].seen)
}

// siblings returns the heads, and the expiry markers beside them.
func (r *Replayer) siblings() []version {
	all := slices.Clip(r.heads)
	for i := range r.object.Versions {
		if v := &r.object.Versions[i]; v.Expired {
			all = append(all, newVersion(v))
		}
	}
	return all
}

// isOutdatedBy reports whether the writer of a draft has seen all writes that gave the current value s its
// attributes, and sets others.
func (p *Planner) isOutdatedBy(s State, draft version) bool {
	if !attributesDiffer(s.Value, draft.Value) {
		return false
	}
	// The history of a detached write has more than its client has read, but its base has not.
	if base, ok := draft.Base(); ok && draft.kind() == causal.KindDetached && !base.SameContent(&s.Value) {
		return false
	}
	missesOnlyTombstones := slicesx.All(p.siblings, func(v causal.Version) bool { return v.Deleted || v.Live.SubsetOf(draft.seen) })
	return missesOnlyTombstones || p.replayer.hasWritesOf(draft.seen.Minus(draft.Label), s.Seen)
}

func attributesDiffer(a, b causal.Value) bool {
	return !a.Deleted && !b.Deleted && (!sameDeadline(a, b) || !sameMetadata(a, b))
}

func sameDeadline(a, b causal.Value) bool { return a.ExpiresMs == b.ExpiresMs && a.OwnTTL == b.OwnTTL }

func sameMetadata(a, b causal.Value) bool { return slices.Equal(a.Metadata, b.Metadata) }
