package causal

import (
	"cmp"
	"slices"
)

// History is the information about a version that three-way merges need.
type History struct {
	// Seen holds the version's own dots and all dots that its writer had seen, except those of
	// expired values.
	Seen Basis
	// Weight is the version's cost against [MaxPastBytes] once it is superseded. It is fixed at the
	// write, because joins of Past would not converge if weights could shrink.
	Weight uint64
	Change
}

// A superseded version is kept while the versions before it in Past weigh less than MaxPastBytes in
// total. Each counts as pastOverhead, plus the size of its delta, plus 1/pastShare of its full
// size, which bounds the memory of the decoded values.
//
// The version that crosses the limit is kept too. An evicted version is therefore evicted from
// every union as well, and replicas converge in any join order. That would not hold if only the
// versions that fit were kept.
const (
	MaxPastBytes = 64 << 10
	pastOverhead = 2 << 10
	pastShare    = 16

	maxPastVersions = MaxPastBytes / pastOverhead
)

// Before returns the dots that the writer of the version with the given label had seen.
func (h *History) Before(label Dots) Dots { return h.Seen.before(label).All() }

// joinHistories combines the histories of two copies of one version. v is the copy whose value the
// caller keeps. The histories differ if garbage collection has processed only one copy.
func joinHistories(v, w *Version) *History {
	if w.History == nil || w.History == v.History {
		return v.History
	}
	out := History{Seen: w.History.Seen, Weight: w.History.Weight}
	if h := v.History; h != nil {
		if h.Weight >= out.Weight && h.Seen.equal(out.Seen) && (v.HasChange() || !w.HasChange()) {
			return h
		}
		out = History{Seen: h.Seen.join(out.Seen), Weight: max(h.Weight, out.Weight), Change: h.Change}
	}
	if !v.HasChange() && v.EqualIgnoringTimes(&w.Value) { // a stored base is a difference from the value
		out.Change = w.History.Change
	}
	return &out
}

// replacementWeight returns the History.Weight of v: the size of its smallest delta from any of the
// replaced versions, plus 1/pastShare of its full size.
func replacementWeight(v Value, replaced []Version) uint64 {
	changed := len(v.Bytes)
	for i := range replaced {
		prefix, suffix := commonAffixes(replaced[i].Bytes, v.Bytes)
		changed = min(changed, len(v.Bytes)-prefix-suffix)
	}
	return uint64(changed + len(v.Bytes)/pastShare)
}

// Traced fills in the missing history of an object that has exactly one version. The object's
// context serves as that history, because the version has directly or indirectly superseded all
// other dots in it. Other objects are returned unchanged.
func (o Object) Traced() Object {
	if len(o.Versions) == 1 && o.Versions[0].History == nil {
		lone := o.Versions[0]
		lone.History = &History{Seen: Basis{Context: o.Context}, Weight: replacementWeight(lone.Value, nil)}
		o.Versions = []Version{lone}
	}
	return o
}

// JoinTraced is like Join, for objects that may be in a keyspace with ancestors. Garbage collection
// removes histories, so one object may have them and the other not. JoinTraced then derives the missing
// history from that object's context; see [Object.Traced]. This must precede the join, whose context no
// longer tells what the version without a history had seen.
func (o Object) JoinTraced(p Object) Object {
	return o.TracedFor(p).Join(p.TracedFor(o))
}

// TracedFor returns o, traced if other has histories and adds versions to it.
func (o Object) TracedFor(other Object) Object {
	if other.HasHistory() && !o.Context.Covers(other.Context) {
		return o.Traced()
	}
	return o
}

// PutWithHistory is like PutOver, but for a keyspace with ancestors. It records seen as the new
// version's history.
func (o Object) PutWithHistory(seen Basis, own Actor, v Value) (Object, Dot) {
	o = o.Traced()
	n, d := o.PutOver(seen, own, v)
	replaced := slices.DeleteFunc(slices.Clone(o.Versions), func(v Version) bool { return containsLabel(n.Versions, v.Label) })
	i := slices.IndexFunc(n.Versions, func(v Version) bool { return v.Label.Contains(d) })
	n.Versions[i].History = &History{Seen: Basis{seen.Context, seen.Dots.Union(DotsOf(d))}.normal(), Weight: replacementWeight(v, replaced)}
	n.Versions[i].Operations = Object{Versions: replaced}.Operations().trimmed()
	return n, d
}

// historyOf returns the history of a value that replaces parts, or nil if any part has no history.
func historyOf(parts []Version, v Value) *History {
	h := &History{Weight: replacementWeight(v, nil)}
	for i := range parts {
		if parts[i].History == nil {
			return nil
		}
		h.Seen = h.Seen.join(parts[i].History.Seen)
	}
	return h
}

func containsLabel(versions []Version, label Dots) bool {
	for i := range versions {
		if versions[i].Label.Equal(label) {
			return true
		}
	}
	return false
}

// withPastFrom sets the past of o from the objects that o was derived from, and may modify that list.
// Every write calls it on every replica, so it sorts pointers, copies only the versions that it keeps,
// and leaves the past of the first source encoded as far as possible.
func (o Object) withPastFrom(sources ...Object) Object {
	for i := 1; i < len(sources); i++ {
		sources[i] = sources[i].DecodePast()
	}
	all := o.pastAmong(make([]*Version, 0, 3*maxPastVersions), sources)
	for !o.precedes(all, sources[0].encoded) {
		sources[0] = sources[0].DecodeMorePast()
		all = o.pastAmong(all[:0], sources)
	}
	weight := uint64(0)
	o.Past = slices.Grow([]Version(nil), min(len(all), maxPastVersions))
	for i := 0; i < len(all) && weight < MaxPastBytes; i++ {
		o.Past = append(o.Past, *all[i])
		o.Past[i].Live, o.Past[i].Operations = nil, nil
		weight += pastOverhead + all[i].History.Weight
	}
	o.Past, o.encoded = slices.Clip(o.Past), sources[0].encoded.within(weight)
	return o.encodable()
}

// pastAmong appends to all, in order, the decoded versions of the sources that are not siblings of o.
func (o Object) pastAmong(all []*Version, sources []Object) []*Version {
	for _, from := range sources {
		for v := range from.decoded() {
			if v.History != nil && !containsLabel(o.Versions, v.Label) {
				all = append(all, v)
			}
		}
	}
	// For equal labels, keep the value that compareStrength prefers and join the histories.
	all = joinPastCopies(all)
	slices.SortFunc(all, comparePast)
	return all
}

// precedes reports whether rest may follow the sorted versions in the past of o: it has smaller histories,
// and no copy of them or of a sibling.
func (o Object) precedes(past []*Version, rest *encodedPast) bool {
	if rest == nil {
		return true
	}
	hasCopy := func(v *Version) bool { return rest.contains(v.Dot()) }
	for i := range o.Versions {
		if hasCopy(&o.Versions[i]) {
			return false
		}
	}
	return len(past) == 0 || (past[len(past)-1].History.Seen.count() > rest.firstSeen && !slices.ContainsFunc(past, hasCopy))
}

// joinPastCopies merges versions that have the same label. The result is in order of first
// appearance, which usually leaves little for the caller to sort. It reuses the slice but does not
// modify the versions.
func joinPastCopies(all []*Version) []*Version {
	out := all[:0]
	for _, v := range all {
		i := slices.IndexFunc(out, func(w *Version) bool { return w.Label.Equal(v.Label) })
		if i < 0 {
			out = append(out, v)
			continue
		}
		if compareStrength(*out[i], *v) < 0 {
			out[i], v = v, out[i]
		}
		if h := joinHistories(out[i], v); h != out[i].History {
			out[i] = new(*out[i])
			out[i].History = h
		}
	}
	return out
}

// comparePast sorts by decreasing history size, which puts a version after all its descendants
// without using a clock.
func comparePast(a, b *Version) int {
	if c := cmp.Compare(b.History.Seen.count(), a.History.Seen.count()); c != 0 {
		return c
	}
	return b.Label.Compare(a.Label)
}

// HasPast reports whether o has past versions.
func (o Object) HasPast() bool { return len(o.Past) > 0 || o.encoded != nil }

// HasHistory reports whether o has past versions or histories.
func (o Object) HasHistory() bool {
	return o.HasPast() || slices.ContainsFunc(o.Versions, func(v Version) bool { return v.History != nil })
}

// WithoutPast drops the past versions of an object without siblings, which needs no merge. The
// result is equivalent for reads, but must not be stored.
func (o Object) WithoutPast() Object {
	if len(o.Versions) == 1 {
		o.Past, o.encoded = nil, nil
	}
	return o
}

// Partial returns o without the past versions that known has seen, for a replica that probably holds
// them. It reports false if that omits nothing, or leaves no history.
//
// If the replica's join with the result equals o, so does its join with o, because joins are
// associative and idempotent. Any other join with the result may lack ancestors, and must not be stored.
func (o Object) Partial(known Context) (Object, bool) {
	if o.encoded != nil && !known.Covers(o.encoded.context) {
		o = o.DecodePast()
	}
	p := Object{Context: o.Context, Versions: o.Versions}
	for i := range o.Past {
		if !o.Past[i].Label.SeenBy(known) {
			p.Past = append(p.Past, o.Past[i])
		}
	}
	return p, (len(p.Past) < len(o.Past) || o.encoded != nil) && p.HasHistory()
}

// WithoutHistory drops the past versions and the history of an object without siblings. Only writes
// with an old context need them, so garbage collection calls it. An object with siblings is
// unchanged, because it still has to be merged, and so is a bundle.
func (o Object) WithoutHistory() Object {
	if o.NeedsMerge() || !o.HasHistory() {
		return o
	}
	versions := slices.Clone(o.Versions)
	for i := range versions {
		versions[i].History, versions[i].Operations = nil, nil // see Traced
	}
	return Object{Context: o.Context, Versions: versions}
}

// WithoutAncestors is like WithoutHistory, but keeps the keys of operations, so that their retries are recognized
// at any age. Those are stored only beside a history, so the version gets that of Traced, which has no earlier value.
func (o Object) WithoutAncestors() Object {
	operations := o.Operations()
	bare := o.WithoutHistory()
	if len(operations) == 0 || len(bare.Versions) != 1 || bare.HasHistory() {
		return bare
	}
	traced := bare.Traced()
	traced.Versions[0].Operations = operations
	return traced
}

// withoutActors returns versions whose histories name none of the given actors.
func withoutActors(vs []Version, gone []Actor) []Version {
	if len(gone) == 0 || !slices.ContainsFunc(vs, func(v Version) bool { return v.History != nil }) {
		return vs
	}
	out := slices.Clone(vs)
	for i := range out {
		if h := out[i].History; h != nil {
			out[i].History = &History{Seen: h.Seen.without(gone), Weight: h.Weight, Change: h.Change}
		}
	}
	return out
}
