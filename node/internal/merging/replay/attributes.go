package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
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

// maxOutdatedDots limits the versions that only an outdated sibling has, and thus the searches for their retries.
const maxOutdatedDots = 64

// withAttributes gives the merge of some siblings the deadline and metadata of those that are not outdated.
func (r *Replayer) withAttributes(merged causal.Value, siblings []version) causal.Value {
	sources := make([]causal.Version, 0, len(siblings))
	for _, v := range siblings {
		outdates := func(w version) bool {
			return attributesDiffer(v.Value, w.Value) && r.hasWritesOf(w.seen, v.seen) && !r.hasWritesOf(v.seen, w.seen)
		}
		if !slices.ContainsFunc(siblings, outdates) {
			sources = append(sources, *v.Version)
		}
	}
	return merged.WithAttributesOf(sources...)
}

// hasWritesOf reports whether the history w has an attempt of each write in the history v. An attempt from a
// minority does not stand for one from a majority that has seen more, because it may have kept stale attributes.
func (r *Replayer) hasWritesOf(w, v causal.Dots) bool {
	onlyV := v.Minus(w)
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
	return !a.Deleted && !b.Deleted && (a.ExpiresMs != b.ExpiresMs || a.OwnTTL != b.OwnTTL || !slices.Equal(a.Metadata, b.Metadata))
}
