package conflict

import (
	"cmp"
	"context"
	"fmt"

	"dynamo/node/causal"
)

// Collapse bounds the growth of an object: it replaces all siblings by the one version that a read
// shows, under the union of their labels and without a new dot, so that replicas which collapse
// independently agree. It needs a resolver that passed the law check, and a result that means the same as the siblings
// to every later read; otherwise ok is false and o stays as it is.
func (s *Merger) Collapse(ctx context.Context, p Policy, key []byte, o causal.Object) (out causal.Object, ok bool) {
	parts := o.WithoutMarkers().Versions
	if !p.Lawful || len(parts) < 2 {
		return o, false
	}
	if d := o.Deadlines(); p.Quiet && d.NextMs != d.LastMs {
		return o, false // only a full key is a reason to extend a sibling's life
	}
	v, ok := s.made(ctx, p, key, o)
	if !ok || !s.usesAncestors(p, parts) && !s.stands(ctx, p, key, canonical(parts), v) {
		return o, false
	}
	c, err := o.Collapse(v, causal.Provenance{Epoch: p.Epoch, SHA256: p.Module})
	if err != nil {
		return o, false
	}
	s.stats.collapsed.Add(1)
	return c, true
}

// WhyKept says why the siblings of a full key are not collapsed, as far as the policy tells.
func (p Policy) WhyKept() string {
	switch {
	case p.Module == [32]byte{}:
		return "the keyspace has no resolver to merge them"
	case !p.Lawful && p.Outcome == "off":
		return "the resolver was activated without a law check, and only a lawful one may replace siblings"
	case !p.Lawful:
		return fmt.Sprintf("the law check of the resolver is %s, and only a lawful one may replace siblings", cmp.Or(p.Outcome, "not known"))
	}
	return "the resolver cannot merge them for good"
}

// made returns what a read makes of versions, if that can take their place. What a read shows because the module could
// not be asked cannot: a module that sees deletes may prefer the delete to the value beside it. Nor can a delete made by a
// module that never sees any: it would be left out of the next merge, and whatever it deleted may come back.
func (s *Merger) made(ctx context.Context, p Policy, key []byte, o causal.Object) (causal.Value, bool) {
	vs := o.WithoutMarkers().Versions
	if len(vs) == 1 {
		return vs[0].Value, true
	}
	res := s.Merge(ctx, PathCollapse, p, key, o)
	switch {
	case res.Code != "", res.Lack == causal.LackAway && !p.Quiet: // what is missing may still arrive
		return causal.Value{}, false
	case res.Kind == Single:
		return res.Value, true
	case res.Kind == Deleted && res.Merged == "":
		return causal.Value{Deleted: true, TimeMs: newestTime(vs)}, true
	case res.Kind == Deleted:
		m, err := s.modules.soon(ctx, p.Module)
		return res.Value, err == nil && (m.WantsDeleted() || m.MergesDeletes() && s.usesAncestors(p, vs))
	}
	return causal.Value{}, false
}

// stands reports whether v, which is made of all siblings, behaves like them in later merges, as far as these very siblings
// can tell: v beside them changes nothing, and halves that were merged apart come to v as well. The law check has seen
// samples; what is about to be replaced for good is worth two more merges. Objects with ancestors are not merged so: there a
// removed item comes back as soon as it meets a sibling that has it.
func (s *Merger) stands(ctx context.Context, p Policy, key []byte, all []causal.Version, v causal.Value) bool {
	made := func(vs []causal.Version) (causal.Value, bool) {
		return s.made(ctx, p, key, causal.Object{Versions: vs})
	}
	again, ok := made(append([]causal.Version{standing(all, v)}, all...))
	if !ok || !sameMerge(again, v) {
		return false
	}
	if len(all) == 2 {
		return true
	}
	halves := [][]causal.Version{all[:len(all)/2], all[len(all)/2:]}
	for i, half := range halves {
		part, ok := made(half)
		if !ok {
			return false
		}
		halves[i] = []causal.Version{standing(half, part)}
	}
	joined, ok := made(append(halves[0], halves[1]...))
	return ok && sameMerge(joined, v)
}

// sameMerge compares the parts of two values that a resolver determines.
func sameMerge(a, b causal.Value) bool { return a.SameContent(&b) && a.TimeMs == b.TimeMs }

// standing is the version that v would be in the place of vs.
func standing(vs []causal.Version, v causal.Value) causal.Version {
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
