package frozen

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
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

// withAttributes gives the merge of some siblings the deadline and metadata of those that are not outdated.
func (r *rules) withAttributes(merged causal.Value, siblings []version) causal.Value {
	sources := make([]version, 0, len(siblings))
	for _, v := range siblings {
		outdates := func(w version) bool {
			return attributesDiffer(v.Value, w.Value) && r.HasWritesOf(w.Seen, v.Seen) && !r.HasWritesOf(v.Seen, w.Seen)
		}
		if !slices.ContainsFunc(siblings, outdates) {
			sources = append(sources, v)
		}
	}
	return r.withSetAttributes(merged, sources)
}

// withSetAttributes gives the merge of some sides the deadline and metadata of those that have a say in them.
func (r *rules) withSetAttributes(merged causal.Value, sides []version) causal.Value {
	merged = merged.WithAttributesOf(fork.VersionsOf(sides)...)
	if merged.Deleted || r.Resolver.IgnoresAncestor {
		return merged
	}
	if setters := r.withSay(sides, sameMetadata, setsMetadata); !sameSides(setters, sides) {
		merged.Metadata = merged.WithAttributesOf(fork.VersionsOf(setters)...).Metadata
	}
	setters := r.withSay(sides, sameDeadline, setsDeadline)
	if sameSides(setters, sides) {
		return merged
	}
	set := merged.WithAttributesOf(fork.VersionsOf(setters)...)
	isTooLate := func(v version) bool { return !v.Deleted && set.ExpiresMs != 0 && v.TimeMs >= set.ExpiresMs }
	if slices.ContainsFunc(sides, isTooLate) && !slices.ContainsFunc(setters, isTooLate) {
		// That write should have started the key anew. It must not expire with a deadline that had already passed.
		r.AddMark(fork.InexactExpired)
		return merged
	}
	merged.ExpiresMs, merged.OwnTTL = set.ExpiresMs, set.OwnTTL
	return merged
}

func sameSides(a, b []version) bool {
	return slices.EqualFunc(a, b, func(v, w version) bool { return v.Version == w.Version })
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
func (r *rules) withSay(sides []version, same sameFunc, sets setsFunc) []version {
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
func (r *rules) overrules(w, v version, sets setsFunc) bool {
	if v.History != nil && v.Kind().IsWrite() && v.Change().Flags.OfClient() == 0 {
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
func (r *rules) sharesAttemptsOf(w, v version, onlyV causal.Dots) bool {
	return onlyV.Intersect(v.Label).Empty() && r.HasAttemptsOf(w.Seen.Intersect(v.Seen), v.Seen, onlyV)
}

// scanOwnWrites visits the writes that v has and other lacks. v may be a draft that is not part of the plan yet.
func (r *rules) scanOwnWrites(v, other version, visit func(causal.Summary)) error {
	dots := v.Seen.Minus(other.Seen)
	if v.HasChange() && v.Kind().IsWrite() && v.Label.SubsetOf(dots) {
		visit(v.Summary())
		dots = dots.Minus(v.Label)
	}
	return r.ScanWrites(dots, visit)
}

func attributesDiffer(a, b causal.Value) bool {
	return !a.Deleted && !b.Deleted && (!sameDeadline(a, b) || !sameMetadata(a, b))
}

func sameDeadline(a, b causal.Value) bool { return a.ExpiresMs == b.ExpiresMs && a.OwnTTL == b.OwnTTL }

func sameMetadata(a, b causal.Value) bool { return slices.Equal(a.Metadata, b.Metadata) }
