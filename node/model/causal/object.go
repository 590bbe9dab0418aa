package causal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"iter"
	"slices"
)

// MaxLabelBytes bounds the encoded label of a collapsed version. A collapse beyond it is refused.
const MaxLabelBytes = 1024

// ErrLabelTooLong is returned by Collapse if the label would exceed MaxLabelBytes.
var ErrLabelTooLong = errors.New("causal: the label of the collapsed version would be too long")

// ErrNothingToCollapse is returned by Collapse if the object has no versions.
var ErrNothingToCollapse = errors.New("causal: no versions to collapse")

// Provenance identifies the resolver version that produced a collapsed value. It is zero for a
// client's write.
type Provenance struct {
	// Epoch orders the resolver versions of a keyspace; it is at least 1 for a merged value.
	Epoch uint64
	// SHA256 names the module.
	SHA256 [32]byte
}

// Version is one sibling.
type Version struct {
	Value
	// Label is the set of writes that the value represents: one dot for a client's write, several
	// for a collapsed value. It never changes.
	Label Dots
	// Live is the subset of Label that has not been superseded. The version is removed when Live
	// becomes empty.
	Live Dots
	// Resolver is set for a collapsed version.
	Resolver Provenance
	// History is nil if it is unknown, as in keyspaces without ancestors.
	History *History
	// Operations is set only on siblings that have a History.
	Operations Operations
}

// Object is a replica's state for one key. Versions are sorted by label. The zero value is a key
// that was never written.
type Object struct {
	Context  Context
	Versions []Version
	// Past is a bounded list of superseded versions, kept as ancestors of current and future
	// siblings. In an object that comes from DecodeStored, it may be only the start of that list; use
	// [Object.All] or [Object.DecodePast].
	Past []Version
	// encoded is the rest of the past, or nil.
	encoded *encodedPast
}

// IsZero reports whether the object is empty. A tombstone is not empty.
func (o Object) IsZero() bool { return len(o.Context) == 0 && len(o.Versions) == 0 }

// NeedsMerge reports whether the key's value must be computed: from several siblings, or from the
// writes of a bundle.
func (o Object) NeedsMerge() bool {
	return len(o.Versions) > 1 || (len(o.Versions) == 1 && o.Versions[0].IsBundle())
}

// All iterates over the siblings and then over the past versions, which it decodes as needed.
func (o Object) All() iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for v := range o.decoded() {
			if !yield(v) {
				return
			}
		}
		for rest := o; rest.encoded != nil; {
			from := len(rest.Past)
			for rest = rest.DecodeMorePast(); from < len(rest.Past); from++ {
				if !yield(&rest.Past[from]) {
					return
				}
			}
		}
	}
}

// decoded iterates over o.Versions and o.Past.
func (o Object) decoded() iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for _, set := range [2][]Version{o.Versions, o.Past} {
			for i := range set {
				if !yield(&set[i]) {
					return
				}
			}
		}
	}
}

// Live returns the live dots of all versions.
func (o Object) Live() Dots {
	if len(o.Versions) == 1 {
		return o.Versions[0].Live
	}
	var all Dots
	for _, v := range o.Versions {
		all = all.Union(v.Live)
	}
	return all
}

// SoleVersion returns the dot of o's only version, and the dots that it directly or indirectly
// replaced, which are the rest of the context. ok is false for siblings or a collapsed version,
// because the context does not record which write replaced which.
func (o Object) SoleVersion() (d Dot, replaced Dots, ok bool) {
	if len(o.Versions) != 1 || o.Versions[0].Label.Count() != 1 {
		return Dot{}, nil, false
	}
	d, _ = o.Versions[0].Label.Min()
	return d, o.Context.dots().Minus(o.Versions[0].Label), true
}

// Put applies a client's write under a new dot of actor own. It supersedes the versions that seen
// covers; the others become siblings of v. An empty seen is a blind write. To keep dots unique, the
// caller must use own only for this object on this disk.
func (o Object) Put(seen Context, own Actor, v Value) (Object, Dot) {
	return o.PutOver(Basis{Context: seen}, own, v)
}

// PutOver is like Put, but for a client that has also seen single dots. It supersedes only those
// that are in o.Context, because a context must not include a dot without its predecessors. A dot
// that arrives later becomes a sibling; to supersede it, read and join it first.
func (o Object) PutOver(seen Basis, own Actor, v Value) (Object, Dot) {
	ctx := o.Context.Join(seen.Context)
	d := Dot{own, ctx.Counter(own) + 1}
	kept := make([]Version, 0, max(len(o.Versions), 1))
	for _, w := range o.Versions {
		if w.Live = w.Live.Unseen(seen.Context).Minus(seen.Dots); !w.Live.Empty() {
			kept = append(kept, w)
		}
	}
	dots := DotsOf(d)
	kept = append(kept, Version{Value: v, Label: dots, Live: dots})
	slices.SortFunc(kept, compareLabels)
	return Object{Context: ctx.With(d), Versions: kept}.withPastFrom(o), d
}

// Join returns the least upper bound of o and p (syntactic reconciliation). It is commutative,
// associative and idempotent, so replicas may exchange objects repeatedly and in any order.
//
// A dot stays live if it is live in both objects, or live in one and absent from the other's
// context. If two versions have the same label, the higher resolver version wins, then the larger
// value, so replicas converge even with a nondeterministic resolver. A version whose label is a
// subset of another's is dropped, because it was merged into that version.
func (o Object) Join(p Object) Object {
	switch {
	case o.IsZero():
		return p
	case p.IsZero():
		return o
	}
	ol, pl := o.Live(), p.Live()
	live := ol.Intersect(pl).Union(ol.Unseen(p.Context)).Union(pl.Unseen(o.Context))
	all := make([]Version, 0, max(len(o.Versions), len(p.Versions)))
	for _, v := range o.Versions {
		all = appendLive(all, v, live)
	}
	for _, v := range p.Versions {
		all = appendLive(all, v, live)
	}
	return Object{Context: o.Context.Join(p.Context), Versions: maximalByLabel(all)}.withPastFrom(o, p)
}

func appendLive(dst []Version, v Version, live Dots) []Version {
	if v.Live = v.Live.Intersect(live); v.Live.Empty() {
		return dst
	}
	return append(dst, v)
}

// maximalByLabel sorts versions by label, keeps one per label, and drops each version whose label is a
// proper subset of another's.
func maximalByLabel(vs []Version) []Version {
	slices.SortFunc(vs, func(a, b Version) int {
		if c := compareLabels(a, b); c != 0 {
			return c
		}
		return -compareStrength(a, b)
	})
	out := vs[:0:len(vs)]
	for _, v := range vs {
		if n := len(out); n > 0 && out[n-1].Label.Compare(v.Label) == 0 {
			out[n-1].Live = out[n-1].Live.Union(v.Live)
			out[n-1].History = joinHistories(&out[n-1], &v)
			out[n-1].Operations = out[n-1].Operations.union(v.Operations)
			continue
		}
		out = append(out, v)
	}
	if len(out) < 2 {
		return out
	}
	kept := make([]Version, 0, len(out))
	for _, v := range out {
		part := slices.ContainsFunc(out, func(w Version) bool {
			return v.Label.Compare(w.Label) != 0 && v.Label.SubsetOf(w.Label)
		})
		if !part {
			kept = append(kept, v)
		}
	}
	return kept
}

func compareLabels(a, b Version) int { return a.Label.Compare(b.Label) }

// compareStrength decides between two versions of one label: an expiry marker wins, then the
// higher resolver version, then the larger bytes.
func compareStrength(a, b Version) int {
	return cmp.Or(
		compareBools(a.Expired, b.Expired),
		cmp.Compare(a.Resolver.Epoch, b.Resolver.Epoch),
		bytes.Compare(a.Resolver.SHA256[:], b.Resolver.SHA256[:]),
		a.Value.Compare(b.Value),
	)
}

// Collapse replaces all versions with the value v, and records in it the resolver version that
// produced v. It creates no dot, so replicas that collapse independently agree. The caller must
// ensure that v is a lawful merge of the siblings. Expiry markers are dropped, except for their
// operations.
func (o Object) Collapse(v Value, by Provenance) (Object, error) {
	var label, live Dots
	parts := o.WithoutMarkers().Versions
	for _, w := range parts {
		label, live = label.Union(w.Label), live.Union(w.Live)
	}
	if label.Empty() {
		return Object{}, ErrNothingToCollapse
	}
	if len(appendLooseDots(nil, label)) > MaxLabelBytes {
		return Object{}, ErrLabelTooLong
	}
	merged := Version{Value: v, Label: label, Live: live, Resolver: by, History: historyOf(parts, v)}
	if merged.History != nil {
		merged.Operations = o.Operations().trimmed()
	}
	return Object{Context: o.Context, Versions: []Version{merged}}.withPastFrom(o), nil
}

// Last implements the policy lww: it keeps only the version with the largest (time, bytes).
// Choosing an existing version needs no new dot, so any replica may do it at any time. Past
// versions are dropped, because lww never merges.
func (o Object) Last() Object {
	if len(o.Versions) < 2 {
		return o.WithoutHistory()
	}
	last := slices.MaxFunc(o.Versions, func(a, b Version) int {
		order := cmp.Or(cmp.Compare(a.TimeMs, b.TimeMs), cmp.Compare(a.ExpiresMs, b.ExpiresMs))
		if order == 0 && a.ExpiresMs == 0 {
			// Break ties by content only for values without a deadline. Expiry erases the content, which
			// could change the winner.
			order = compareStrength(a, b)
		}
		return cmp.Or(order, compareLabels(a, b))
	})
	return Object{Context: o.Context, Versions: []Version{last}}.WithoutHistory()
}

// Equal reports whether o and p have the same encoding.
func (o Object) Equal(p Object) bool { return o.Hash() == p.Hash() }

// Hash is a digest of an object, including its context.
type Hash [16]byte

// Hash returns the first 16 bytes of the SHA-256 of the canonical encoding; zero for the zero object.
func (o Object) Hash() Hash {
	if o.IsZero() {
		return Hash{}
	}
	return HashOf(AppendObject(nil, o))
}

// HashOf returns the Hash of an encoded object.
func HashOf(encoded []byte) Hash {
	sum := sha256.Sum256(encoded)
	return Hash(sum[:16])
}

// ValueBytes returns the total size of the siblings' values.
func (o Object) ValueBytes() int {
	n := 0
	for _, v := range o.Versions {
		n += len(v.Bytes)
	}
	return n
}

// Prune removes from the context all actors that are neither in open nor in the label of a current
// or past version. This is only safe if those actors never write again, and no replica, hint,
// message or token has a dot of theirs that o has not seen. Garbage collection (the settle round)
// ensures both. A deferring actor is open as long as its owner is.
func (o Object) Prune(open []Actor) Object {
	o = o.DecodePast()
	labelled := func(vs []Version, a Actor) bool {
		return slices.ContainsFunc(vs, func(v Version) bool {
			return slices.ContainsFunc(v.Label, func(r Range) bool { return r.Actor == a })
		})
	}
	kept := make(Context, 0, len(o.Context))
	var gone []Actor
	for _, s := range o.Context {
		if slices.Contains(open, s.Actor) || slices.Contains(open, s.Actor.owner()) || labelled(o.Versions, s.Actor) || labelled(o.Past, s.Actor) {
			kept = append(kept, s)
		} else {
			gone = append(gone, s.Actor)
		}
	}
	// The order of the past depends on the sizes of its histories, so it is sorted again.
	return Object{Context: kept, Versions: withoutActors(o.Versions, gone)}.withPastFrom(Object{Past: withoutActors(o.Past, gone)})
}
