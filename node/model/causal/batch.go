package causal

import "slices"

// Batch is a sequence of versions that were planned outside the key's lock and have no dots yet.
type Batch struct {
	// Snapshot is the object on which the batch was planned.
	Snapshot Object
	// Seen is the join of the writers' contexts.
	Seen   Context
	Drafts []Draft
	// Operations are the idempotency keys to store, in addition to those of superseded siblings. Each
	// draft that remains a sibling gets them all, because a reader may leave out the others.
	Operations Operations
	// Lapsed are dots that the batch supersedes although no draft has them in its history, because
	// they had expired when a writer read the key.
	Lapsed Dots
	// ExpireMs is the time for [Object.Expire]. The batch supersedes all expired siblings, unless all
	// its drafts are deferred. It does not erase them, because they may be the base of a write that
	// has not arrived.
	ExpireMs uint64
	// Renewed is the history of writers who have read versions that the object lacks. Those may have
	// kept the key alive, so the batch spares the expired siblings that share a part of this history.
	Renewed Dots
}

// Draft is a version of a Batch.
type Draft struct {
	Value  Value
	Change Change
	// Seen are the dots that the version supersedes. It names earlier drafts by [DraftDot].
	Seen Dots
	// Deferred makes the version a deferred write or a bundle. It then supersedes only other deferred
	// versions among Seen.
	Deferred bool
	// InMinority gives the version a dot of a minority actor; see [Batch.NeedsNewActor].
	InMinority bool
	// Document, if not nil, is the result of [Document.Encode], which is logged beside the version.
	Document []byte
}

// DraftDot is the placeholder for the dot of the draft with index i. It has the zero actor.
func DraftDot(i int) Dot { return Dot{Counter: uint64(i) + 1} }

// PutBatch stores the drafts under consecutive new dots of own, as PutWithHistory would one by one.
// Versions that have arrived since the snapshot stay as siblings. It also returns the new versions,
// since the object's past may not have room for all of them.
func (o Object) PutBatch(b Batch, own Actor) (Object, []Version) {
	if !o.Context.Covers(b.Snapshot.Context) {
		o = o.Join(b.Snapshot)
	}
	if len(b.Drafts) == 0 {
		return o, nil
	}
	o = o.Traced()
	context := o.Context.Join(b.Seen)
	dots := draftDots(b.Drafts, own, context)
	minted, previous := make([]Version, len(b.Drafts)), o.Versions
	superseded := b.Lapsed
	if slices.ContainsFunc(b.Drafts, func(d Draft) bool { return !d.Deferred }) {
		superseded = superseded.Union(o.expiredApartFrom(b.Renewed, b.ExpireMs))
	}
	for i, draft := range b.Drafts {
		label, seen := DotsOf(dots[i]), assignDots(draft.Seen, dots)
		minted[i] = Version{Value: draft.Value, Label: label, Live: label, History: &History{
			Seen:   Basis{Dots: seen.Union(label)}.normal(),
			Weight: replacementWeight(draft.Value, previous) + uint64(draft.Change.BaseBytes()),
			Change: draft.Change,
		}}
		if draft.Deferred {
			seen = slices.DeleteFunc(slices.Clone(seen), func(r Range) bool { return !r.Actor.Defers() })
		}
		superseded, previous = superseded.Union(seen), minted[i:i+1]
	}

	next := Object{Context: context}
	for _, d := range slices.Backward(dots) {
		if !next.Context.Contains(d) {
			next.Context = next.Context.With(d)
		}
	}
	operations := b.Operations
	for _, v := range slices.Concat(o.Versions, minted) {
		if v.Live = v.Live.Minus(superseded); v.Live.Empty() {
			operations = operations.union(v.Operations)
		} else {
			next.Versions = append(next.Versions, v)
		}
	}
	for i := range next.Versions {
		if v := &next.Versions[i]; !v.Label.SeenBy(context) && !v.Deferred() {
			v.Operations = operations.trimmed()
		}
	}
	slices.SortFunc(next.Versions, compareLabels)
	return next.withPastFrom(o, Object{Versions: minted}), minted
}

// draftDots returns the dot of each draft: the next one after context of own, or of its deferring
// or minority actor.
func draftDots(drafts []Draft, own Actor, context Context) []Dot {
	last := Dot{own, context.Counter(own)}
	lastDeferred := Dot{own.deferring(), context.Counter(own.deferring())}
	lastInMinority := Dot{own.minority(), context.Counter(own.minority())}
	dots := make([]Dot, len(drafts))
	for i, draft := range drafts {
		d := &last
		switch {
		case draft.Deferred:
			d = &lastDeferred
		case draft.InMinority:
			d = &lastInMinority
		}
		d.Counter++
		dots[i] = *d
	}
	return dots
}

// assignDots replaces the placeholders in s by the dots of their drafts.
func assignDots(s Dots, drafts []Dot) Dots {
	out := make(Dots, 0, len(s))
	for _, r := range s {
		if !r.Actor.IsZero() {
			out = append(out, r)
			continue
		}
		for _, d := range drafts[r.From-1 : r.To] {
			if n := len(out) - 1; n >= 0 && out[n].Actor == d.Actor && out[n].To+1 == d.Counter {
				out[n].To++
			} else {
				out = append(out, Range{d.Actor, d.Counter, d.Counter})
			}
		}
	}
	return out.normal()
}
