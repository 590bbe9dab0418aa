package conflict

import (
	"cmp"
	"context"
	"fmt"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// Collapse limits the growth of an object by replacing its siblings with their merged value. The
// result has the union of their labels and no new dot, so replicas that collapse independently
// agree. The resolver must have passed the law check, and the result must be equivalent to the
// siblings in later merges. Otherwise Collapse returns o and false.
func (s *Merger) Collapse(ctx context.Context, p Policy, key []byte, o causal.Object) (out causal.Object, ok bool) {
	parts := o.WithoutMarkers().Versions
	if !p.Lawful || !o.WithoutMarkers().NeedsMerge() {
		return o, false
	}
	if d := o.Deadlines(); p.Quiet && d.NextMs != d.LastMs {
		// The merged value would get the latest deadline, which extends the life of the other siblings.
		// That is acceptable only for a key at the sibling limit.
		return o, false
	}
	v, ok := s.collapsedValue(ctx, p, key, o)
	if !ok || (!s.usesAncestors(p, parts) && !s.collapseIsStable(ctx, p, key, canonical(parts), v)) {
		return o, false
	}
	c, err := o.Collapse(v, causal.Provenance{Epoch: p.Epoch, SHA256: p.Module})
	if err != nil {
		return o, false
	}
	s.stats.collapsed.Add(1)
	return c, true
}

// NoCollapseReason explains, from the policy alone, why a key at the sibling limit was not collapsed.
func (p Policy) NoCollapseReason() string {
	switch {
	case p.Module == [32]byte{}:
		return "the keyspace has no resolver to merge them"
	case !p.Lawful && p.Outcome == "off":
		return "the resolver was activated without a law check, and only a lawful one may replace siblings"
	case !p.Lawful:
		return fmt.Sprintf("the law check of the resolver is %s, and only a lawful one may replace siblings", cmp.Or(p.Outcome, "not known"))
	}
	return "the resolver's result cannot safely replace them"
}

// collapsedValue merges the siblings of o, and reports whether the result may permanently replace
// them.
//
// It reports false if the module could not be called, because the module might prefer a concurrent
// delete to the value. It also reports false for a delete if the module never receives tombstones: a merge
// with a concurrent version would omit that tombstone, and deleted data could reappear. A quiet key gets no
// such version any more, and garbage collection removes it only once it is a tombstone.
func (s *Merger) collapsedValue(ctx context.Context, p Policy, key []byte, o causal.Object) (causal.Value, bool) {
	vs := o.WithoutMarkers().Versions
	if len(vs) == 1 && !vs[0].IsBundle() {
		return vs[0].Value, true
	}
	res := s.Merge(ctx, PathCollapse, p, key, o)
	withoutAncestor := res.Inexact == replay.InexactLegacy || res.Inexact == replay.InexactNoContext
	switch {
	case res.Code != "", res.Lack == causal.MissingUnreachable && !p.Quiet: // the missing ancestor may still arrive
		return causal.Value{}, false
	case p.Quiet && withoutAncestor && s.isMerge3(p):
		// The older values and the mark would be lost, perhaps before any client has seen it.
		return causal.Value{}, false
	case res.Kind == Single:
		return res.Value, true
	case res.Kind == Deleted && res.Merged == "":
		return causal.Value{Deleted: true, TimeMs: newestTime(vs)}, true
	case res.Kind == Deleted:
		m, err := s.modules.getWithTimeout(ctx, p.Module)
		if err != nil {
			return res.Value, false
		}
		getsTombstones := m.WantsDeleted() || (m.MergesDeletes() && s.usesAncestors(p, vs))
		return res.Value, getsTombstones || p.Quiet
	}
	return causal.Value{}, false
}

// collapseIsStable tests whether v, the merge of all siblings, behaves like them in later merges.
// Merging v with the siblings must return v, and so must merging the two halves separately. The law
// check only used samples, and a collapse is irreversible, so the extra merges are worthwhile. The
// test does not apply with ancestors, where such a merge would restore removed items.
func (s *Merger) collapseIsStable(ctx context.Context, p Policy, key []byte, all []causal.Version, v causal.Value) bool {
	merge := func(vs []causal.Version) (causal.Value, bool) {
		return s.collapsedValue(ctx, p, key, causal.Object{Versions: vs})
	}
	again, ok := merge(append([]causal.Version{collapsedVersion(all, v)}, all...))
	if !ok || !sameMerge(again, v) {
		return false
	}
	if len(all) == 2 {
		return true
	}
	halves := [][]causal.Version{all[:len(all)/2], all[len(all)/2:]}
	for i, half := range halves {
		part, ok := merge(half)
		if !ok {
			return false
		}
		halves[i] = []causal.Version{collapsedVersion(half, part)}
	}
	joined, ok := merge(append(halves[0], halves[1]...))
	return ok && sameMerge(joined, v)
}

// sameMerge compares the parts of two values that a resolver determines.
func sameMerge(a, b causal.Value) bool { return a.SameContent(&b) && a.TimeMs == b.TimeMs }

// collapsedVersion returns the version that would replace vs with the value v.
func collapsedVersion(vs []causal.Version, v causal.Value) causal.Version {
	out := causal.Version{Value: v}
	for _, w := range vs {
		out.Label, out.Live = out.Label.Union(w.Label), out.Live.Union(w.Live)
	}
	return out
}

func newestTime(vs []causal.Version) uint64 {
	var t uint64
	for _, v := range vs {
		t = max(t, v.TimeMs)
	}
	return t
}
