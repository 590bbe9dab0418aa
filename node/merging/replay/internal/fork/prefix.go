package fork

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// A version is a prefix of a history if all writes of that history which it lacks come after it in time order. Its value is
// then one that a queue with all those writes would have had at some time, and a merge can start from it.
//
//	a:1 ── a:2, 1 s ── a:3, 4 s ── a:4, 6 s     a:4 and a:3 lack b:1, which is earlier, and b:2 lacks a:2.
//	  └─── b:1, 2 s ── b:2, 5 s                 The latest prefix is a:2.
//
// Any version would give a merge that counts each write once. The choice depends only on the histories and their times, so
// that all nodes make the same.
//
// A merge may also store one of its intermediate values, for later merges to start from. Such a stored prefix is a
// checkpoint whose time is earlier than those of the writes before it. Like a deferred write, it gets its dot from the
// deferring actor, so it leaves no gap in the histories of the writes that lack it.

// IsStoredPrefix reports whether v is a checkpoint of an intermediate value.
func (v Version) IsStoredPrefix() bool {
	return v.Version != nil && v.Kind() == causal.KindCheckpoint && v.Deferred()
}

// hasWholeValue reports whether the value of v contains all writes of its history.
func (v Version) hasWholeValue() bool {
	return v.History != nil && !v.Expired && v.Kind() != causal.KindDetached && !v.IsBundle()
}

// FindPrefix returns a late version in a part of the history all that is a prefix of all. That is a tombstone without a history
// if there is no other. heads are the last versions of the part, or nil. With takesExpired, the result may stand for an
// expiry marker; see asExpiredPrefix.
func (r *Merger) FindPrefix(part causal.Dots, heads []Version, all causal.Dots, takesExpired bool) (Version, error) {
	added := len(r.Added)
	for rest := part; !rest.Empty(); heads = nil {
		if heads == nil || slices.ContainsFunc(heads, func(v Version) bool { return v.Label.Empty() }) {
			var err error
			if heads, err = r.LastVersions(rest); err != nil {
				return Version{}, err
			}
		}
		// overtakenAt has the time of the first write that a head lacks. None of its actor's later versions is a prefix.
		overtakenAt := make(map[*causal.Version]uint64, len(heads))
		var failure error
		for _, v := range slices.SortedFunc(slices.Values(heads), LargestFirst) {
			if takesExpired && v.Expired {
				if prefix, ok := r.asExpiredPrefix(v, all); ok {
					return prefix, nil
				}
			}
			if !v.hasWholeValue() {
				continue
			}
			w, found, err := r.FirstWriteBefore(v, all.Minus(v.Seen))
			switch {
			case err != nil: // another head may have seen the missing version
				failure = err
			case !found:
				return v, nil
			default:
				overtakenAt[v.Version] = w.TimeMs
			}
		}
		if failure != nil && len(overtakenAt) == 0 {
			return Version{}, failure
		}
		for _, v := range heads {
			if ms, ok := overtakenAt[v.Version]; ok {
				later := r.laterThan(ms, v.Dot(), rest)
				if takesExpired { // the versions that had expired before v may be its actor's too
					later = later.Intersect(v.Seen)
				}
				rest = rest.Minus(later)
			}
			rest = rest.Minus(v.Label)
		}
		r.ReleaseIfMany(added, MaxHeldVersions)
	}
	return Version{Version: &causal.Version{Value: causal.Value{Deleted: true}}}, nil
}

// asExpiredPrefix returns a tombstone for an expiry marker, if all writes that it lacks have come after its deadline. Its erased
// value then does not matter.
func (h *History) asExpiredPrefix(marker Version, all causal.Dots) (_ Version, ok bool) {
	// The deadline of a marker that was made to free space is its own time, and means nothing.
	if marker.History == nil || marker.TimeMs >= marker.ExpiresMs || marker.Kind() == causal.KindDetached {
		return Version{}, false
	}
	tombstone := causal.Value{Deleted: true, TimeMs: marker.ExpiresMs}
	if _, found, err := h.FirstWriteBeforeState(State{Value: tombstone, Seen: marker.Seen}, all.Minus(marker.Seen)); found || err != nil {
		return Version{}, false
	}
	history := causal.History{Change: causal.Change{ClearedMs: marker.ExpiresMs}}
	return Version{&causal.Version{Value: tombstone, Label: marker.Label, History: &history}, marker.Seen}, true
}

// LastVersions returns the versions among dots that none of the others has seen. It reads the log only for versions that no
// known one has seen, because the last versions of an actor that has stopped long ago are gone.
func (h *History) LastVersions(dots causal.Dots) (last []Version, _ error) {
	for rest := dots; !rest.Empty(); {
		tips := LastOfEachActor(rest, 1)
		v, found := h.largestOf(tips)
		if !found {
			h.Fetch(tips)
			if v, found = h.largestOf(tips); !found {
				return nil, ErrMissing
			}
		}
		v.Seen = h.Complete(v.Seen)
		last = append(slicesx.Without(last, func(earlier Version) bool { return earlier.Label.SubsetOf(v.Seen) }), v)
		rest = rest.Minus(v.Seen)
	}
	return last, nil
}

// FirstWriteBefore returns the earliest of the writes among dots that come before v in time order. An actor's writes keep
// their order, so it reads only the first of each.
func (h *History) FirstWriteBefore(v Version, dots causal.Dots) (first Version, found bool, _ error) {
	for size := uint64(1); !dots.Empty(); size = min(2*size, MaxPageVersions) {
		page, err := h.Versions(Earliest(dots, size))
		if err != nil {
			return Version{}, false, err
		}
		for _, w := range page {
			if w.Label.Intersect(dots).Empty() {
				continue // its actor has an earlier write
			}
			dots = dots.Minus(w.Label)
			if !w.Kind().IsWrite() {
				continue
			}
			dots = slicesx.Without(dots, func(r causal.Range) bool { return r.Actor == w.Dot().Actor })
			if comesBefore(w, v) && (!found || CompareTimes(w, first) < 0) {
				first, found = w, true
			}
		}
	}
	return first, found, nil
}

// FirstWriteBeforeState is like firstWriteBefore, for a checkpoint of s.
func (h *History) FirstWriteBeforeState(s State, dots causal.Dots) (first Version, found bool, _ error) {
	checkpoint := causal.Version{Value: s.Value, Label: causal.DotsOf(causal.DraftDot(0)), History: &causal.History{}}
	checkpoint.History.Kind = causal.KindCheckpoint
	return h.FirstWriteBefore(Version{&checkpoint, s.Seen}, dots)
}

// comesBefore reports whether the write w, which v lacks, comes before the last write of v in time order.
func comesBefore(w, v Version) bool {
	switch {
	case v.Label.SubsetOf(w.Seen), w.IsDraft() && !v.IsDraft():
		return false
	case !v.Kind().IsWrite():
		return w.TimeMs < v.TimeMs
	case w.Dot().Actor == v.Dot().Actor:
		return w.Dot().Counter < v.Dot().Counter
	}
	return timeOrder(w, v) < 0
}

// laterThan returns the dots of within that directly precede last, and whose versions are later than ms. It searches
// backwards in growing steps, so that a short fork needs only versions that the object has. A missing version counts as
// early, because the log loses its oldest entries first.
func (h *History) laterThan(ms uint64, last causal.Dot, within causal.Dots) causal.Dots {
	i := slices.IndexFunc(within, func(r causal.Range) bool { return causal.Dots{r}.Contains(last) })
	if i < 0 {
		return nil
	}
	isLate := func(counter uint64) bool {
		found, err := h.Versions(causal.DotsOf(causal.Dot{Actor: last.Actor, Counter: counter}))
		return err == nil && found[0].TimeMs > ms
	}
	// Invariant: the version late is late, and the version early is early or outside the range.
	early, late := within[i].From-1, last.Counter
	for step := uint64(1); late-early > 1; step *= 2 {
		probe := late - min(step, (late-early)/2)
		if isLate(probe) {
			late = probe
		} else {
			early = probe
		}
	}
	return causal.Dots{{Actor: last.Actor, From: late, To: last.Counter}}
}

// Prefix returns the state in the form to store. Where clocks differ, a remaining write can have an earlier time than the
// value. The state then takes that time, or the next merge would not find it to be a prefix, and would begin again.
func (p *Walk) Prefix() State {
	s := p.State
	if p.Sides == nil {
		return s
	}
	// The replay reports a missing version when it gets there.
	if w, found, _ := p.Merger.FirstWriteBeforeState(s, p.Todo); found {
		s.Value.TimeMs = w.TimeMs
	}
	return s
}
