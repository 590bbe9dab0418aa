package causal

import (
	"cmp"
	"slices"
)

// After its deadline a version becomes an expiry marker: a tombstone with the same label, time,
// deadline, history and operations. No dot is created, so all replicas produce the same bytes. A join
// prefers the marker to the value and never reads a clock.

func (v *Value) expiring() bool { return v.ExpiresMs != 0 && !v.Deleted }

// HasExpiredAt reports whether v is a value whose deadline is not after ms.
func (v *Value) HasExpiredAt(ms uint64) bool { return v.expiring() && v.ExpiresMs <= ms }

// ExpiresInReplay reports whether the deadline of o belongs to its merged value, and not to each sibling. Readers then
// need no markers, and the next write has the expired versions in its history, as after a delete. So a merge still finds
// them if another node has renewed the key in time.
func (o Object) ExpiresInReplay() bool {
	for i := range o.Versions {
		if v := &o.Versions[i]; v.Expired || v.History == nil || !v.History.Flags.Has(AsRequest) {
			return false
		}
	}
	return len(o.Versions) > 0
}

// NeedsMergeForDeadline reports whether only a merge can tell when o expires. That may be later than any of its siblings
// does: an operation that comes after the other side's deadline starts a value without one.
func (o Object) NeedsMergeForDeadline() bool {
	differs := func(v Version) bool { return v.ExpiresMs != o.Versions[0].ExpiresMs }
	return (len(o.Versions) > 1 && o.ExpiresInReplay() && slices.ContainsFunc(o.Versions, differs)) || o.mayMergeTombstonesToValue()
}

// MayShowExpiredWrite reports whether a sibling is from before the deadline of another that is already a marker. That deadline
// may have removed it too, but only a merge with the erased value could tell.
func (o Object) MayShowExpiredWrite() bool {
	var erasedMs uint64
	for i := range o.Versions {
		if v := &o.Versions[i]; v.Expired && !v.Purged() && v.Change().Flags.Has(AsRequest) {
			erasedMs = max(erasedMs, v.ExpiresMs)
		}
	}
	return erasedMs != 0 && slices.ContainsFunc(o.Versions, func(v Version) bool { return !v.Deleted && v.TimeMs < erasedMs })
}

// unmergedGraceMs is how long such siblings wait for a checkpoint after the last of their deadlines. They get one with the
// next read or repair pass, unless the resolver cannot merge them.
const unmergedGraceMs = 24 * 60 * 60 * 1000

// HasValue reports whether a sibling is neither a tombstone nor an expiry marker, or the tombstones may merge to a value.
func (o Object) HasValue() bool { return o.hasLiveSibling() || o.mayMergeTombstonesToValue() }

func (o Object) hasLiveSibling() bool {
	return slices.ContainsFunc(o.Versions, func(v Version) bool { return !v.Deleted })
}

// mayMergeTombstonesToValue reports whether all siblings are tombstones, and one is the result of an operation, which a merge
// runs again. If two sides each take the last item, and so delete the key, the merge has a stock of -1.
func (o Object) mayMergeTombstonesToValue() bool {
	isOperation := func(v Version) bool { return v.IsOperation() }
	return len(o.Versions) > 1 && !o.hasLiveSibling() && o.ExpiresInReplay() && slices.ContainsFunc(o.Versions, isOperation)
}

// Deadlines summarizes when an object expires, in milliseconds since 1970. Zero means never.
type Deadlines struct {
	// NextMs is the earliest time at which Expire changes the object.
	NextMs uint64
	// LastMs is the deadline of the sibling that lives longest.
	LastMs uint64
}

// Due reports whether Expire would change the object.
func (d Deadlines) Due(nowMs uint64) bool { return d.NextMs != 0 && d.NextMs <= nowMs }

// AllExpired reports whether every value of the object has reached its deadline.
func (d Deadlines) AllExpired(nowMs uint64) bool { return d.LastMs != 0 && d.LastMs <= nowMs }

// Deadlines returns the object's deadlines.
func (o Object) Deadlines() Deadlines {
	if !o.HasValue() {
		ms := firstDeadline(o.Past)
		for _, e := range o.encoded.all() {
			ms = EarlierDeadline(ms, e.expiresMs)
		}
		return Deadlines{NextMs: ms}
	}
	if o.NeedsMergeForDeadline() {
		ms := lastDeadline(o.Versions)
		if ms == 0 {
			return Deadlines{}
		}
		return Deadlines{ms + unmergedGraceMs, ms}
	}
	siblings := o.withSharedDeadlines()
	return Deadlines{firstDeadline(siblings), lastDeadline(siblings)}
}

// ExpiresApart reports whether the values of o have different deadlines.
func (o Object) ExpiresApart() bool {
	return len(o.Versions) > 1 && firstDeadline(o.Versions) != lastDeadline(o.Versions)
}

// withSharedDeadlines returns the siblings with the deadlines that apply to them. Siblings that are
// merged exactly are parts of one value, so each lives as long as the others. The exception is a
// sibling that started the key anew after the deadline: it has no common history.
func (o Object) withSharedDeadlines() []Version {
	o.Versions = withInheritedDeadlines(o.Versions)
	if !o.ExpiresApart() || !slices.ContainsFunc(o.Versions, func(v Version) bool { return v.HasChange() }) {
		return o.Versions
	}
	related := func(v, w *Version) bool {
		return v.History != nil && w.History != nil && !v.History.Seen.All().Intersect(w.History.Seen.All()).Empty()
	}
	out := slices.Clone(o.Versions)
	for changed := true; changed; {
		changed = false
		for i := range out {
			for j := range out {
				v, w := &out[i], &out[j]
				outlives := v.expiring() && !w.Deleted && (w.ExpiresMs == 0 || w.ExpiresMs > v.ExpiresMs)
				if outlives && (w.TimeMs < v.ExpiresMs || related(v, w)) {
					v.ExpiresMs, changed = w.ExpiresMs, true
				}
			}
		}
	}
	return out
}

// EarlierDeadline returns the earlier of two deadlines, where 0 means never.
func EarlierDeadline(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func firstDeadline(versions []Version) (ms uint64) {
	for i := range versions {
		if v := &versions[i]; v.expiring() {
			ms = EarlierDeadline(ms, v.ExpiresMs)
		}
	}
	return ms
}

func lastDeadline(versions []Version) (ms uint64) {
	for i := range versions {
		if v := &versions[i]; v.expiring() {
			ms = max(ms, v.ExpiresMs)
		} else if !v.Deleted {
			return 0
		}
	}
	return ms
}

// Expire replaces the siblings that have reached their deadline by markers. Past versions may be
// needed as ancestors, so they expire only when no value remains.
func (o Object) Expire(nowMs uint64) Object {
	if !o.Deadlines().Due(nowMs) {
		return o
	}
	o.Versions = expireAll(o.Versions, o.withSharedDeadlines(), nowMs)
	if !o.HasValue() {
		o = o.DecodePast()
		o.Past = expireAll(o.Past, o.Past, nowMs)
	}
	return o
}

// ErasePast replaces the past versions of a deleted key by markers, as if they had expired. That frees
// their space on all replicas, but a write that is concurrent with the delete can then not be merged.
func (o Object) ErasePast() Object {
	if o.HasValue() {
		return o
	}
	o = o.DecodePast()
	o.Past = slices.Clone(o.Past)
	for i := range o.Past {
		if v := &o.Past[i]; !v.Deleted {
			v.erase(cmp.Or(v.ExpiresMs, v.TimeMs, 1))
		}
	}
	return o
}

// Erase replaces all versions by markers that expire at nowMs, including past versions and tombstones,
// which store their bases.
func (o Object) Erase(nowMs uint64) Object {
	o = o.DecodePast()
	o.Versions, o.Past = slices.Clone(o.Versions), slices.Clone(o.Past)
	for v := range o.All() {
		if !v.Expired {
			v.erase(EarlierDeadline(v.ExpiresMs, max(nowMs, v.TimeMs+1)))
		}
		v.ContentType = purgedType
	}
	return o
}

// purgedType is the content type of the markers that Erase makes. Other markers have none, so a join
// prefers these. Earlier releases keep it and ignore it, so it needs no storage format.
const purgedType = "purged"

// Purged reports whether v is a marker that a purge has left, and not only an expiry.
func (v *Value) Purged() bool { return v.Expired && v.ContentType == purgedType }

// PurgedSince returns the dots that a purge has erased between the states before and o of one replica.
func (o Object) PurgedSince(before Object) (dots Dots) {
	// Every write calls this, so it skips the encoded part of the past, which an update leaves unchanged.
	for v := range o.decoded() {
		if !v.Purged() {
			continue
		}
		before = before.DecodePast()
		if !before.hasPurged(v.Label) {
			dots = dots.Union(o.seenBy(v))
		}
	}
	if dots.Empty() {
		return nil
	}
	// Values that had expired before the purge are in no history. Those written since must stay.
	lapsed := o.Basis().All()
	for _, v := range o.WithoutMarkers().Versions {
		lapsed = lapsed.Minus(o.seenBy(&v))
	}
	return dots.Union(lapsed)
}

// seenBy returns the dots that v has seen or, if those are unknown, all dots of o.
func (o Object) seenBy(v *Version) Dots {
	if v.History == nil {
		return o.Basis().All()
	}
	return v.History.Seen.All()
}

func (o Object) hasPurged(label Dots) bool {
	for v := range o.All() {
		if v.Label.Equal(label) {
			return v.Purged()
		}
	}
	return false
}

// erase turns v into a marker.
func (v *Version) erase(deadlineMs uint64) {
	v.Value = Value{TimeMs: v.TimeMs, ExpiresMs: deadlineMs, OwnTTL: v.OwnTTL, Deleted: true, Expired: true}
	switch h := v.History; {
	case h != nil && h.Kind.storesBase():
		v.History = &History{Seen: h.Seen, Weight: h.Weight, Change: Change{ID: h.ID, Flags: h.Flags}}
	case v.IsOperation():
		v.History = new(*h)
		v.History.request = nil
	}
}

// expireAll takes the deadline of each version from the same position of deadlines.
func expireAll(versions, deadlines []Version, nowMs uint64) []Version {
	out := slices.Clone(versions)
	for i := range out {
		if d := &deadlines[i]; d.expiring() && d.ExpiresMs <= nowMs {
			out[i].erase(EarlierDeadline(out[i].ExpiresMs, d.ExpiresMs)) // a fragment may have none of its own
		}
	}
	return out
}

func isMarker(v Version) bool { return v.Expired }

// HasMarker reports whether a sibling is an expiry marker.
func (o Object) HasMarker() bool { return slices.ContainsFunc(o.Versions, isMarker) }

// Markers returns the live dots of the siblings that are expiry markers.
func (o Object) Markers() (dots Dots) {
	for i := range o.Versions {
		if v := &o.Versions[i]; v.Expired {
			dots = dots.Union(v.Live)
		}
	}
	return dots
}

// expiredApartFrom returns the live dots of the markers, and of the siblings that have expired by nowMs
// and have nothing in common with the given history.
func (o Object) expiredApartFrom(history Dots, nowMs uint64) (dots Dots) {
	if o.ExpiresInReplay() {
		return nil
	}
	for i, v := range o.Expire(nowMs).Versions {
		if v.Expired && (o.Versions[i].Expired || v.History == nil || v.History.Seen.All().Intersect(history).Empty()) {
			dots = dots.Union(v.Live)
		}
	}
	return dots
}

// WithoutMarkers removes the expiry markers from the siblings. Under last-write-wins, call Last
// first. Otherwise, removing an expired winner would expose the older values that lost to it.
func (o Object) WithoutMarkers() Object {
	if o.HasMarker() {
		o.Versions = slices.DeleteFunc(slices.Clone(o.Versions), isMarker)
	}
	return o
}

// WithAttributesOf gives v, the merge of some siblings, the latest of their deadlines and the
// metadata of the newest one. The order of the siblings does not matter. Attributes that a fragment has not
// set count only if no other sibling has a value.
func (v Value) WithAttributesOf(siblings ...Version) Value {
	v.ExpiresMs, v.OwnTTL, v.Metadata = 0, false, nil
	if v.Deleted {
		return v
	}
	v.ExpiresMs = lastDeadline(withInheritedDeadlines(siblings))
	var newestMs uint64
	for i := range siblings {
		s := &siblings[i]
		v.OwnTTL = v.OwnTTL || (s.OwnTTL && !s.Deleted && s.ExpiresMs == v.ExpiresMs)
		order := cmp.Or(cmp.Compare(s.TimeMs, newestMs), slices.CompareFunc(s.Metadata, v.Metadata, compareFields))
		if order > 0 && !s.Deleted && !s.lacksMetadata() {
			newestMs, v.Metadata = s.TimeMs, s.Metadata
		}
	}
	return v
}
