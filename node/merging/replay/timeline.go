package replay

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/merging/replay/internal/frozen"
	"dynamo/node/model/causal"
)

// maxTimelineBytes bounds the versions that a Timeline holds. Each counts as versionOverhead, plus its
// value unless it is an outline.
const maxTimelineBytes, versionOverhead = 256 << 20, 256

var (
	errErased   = fmt.Errorf("%w: the value has expired or was purged", ErrHistory)
	errTooLarge = fmt.Errorf("%w: the key's versions since that time exceed %d MiB", ErrHistory, maxTimelineBytes>>20)
)

// Timeline splits the history of a key at a time. It is not safe for concurrent use.
type Timeline struct {
	r  *Replayer
	ms uint64
	// cut has the writes that are stamped at or before ms, and all that their clients had seen.
	// Checkpoints and bundles do not define it, because they carry the time of one of their writes;
	// but see coverGaps.
	cut causal.Dots
	// later are the other versions, in causal order.
	later []version
	// loaded has every version that was read, except for the collapsed ones, which share their dots
	// with their parts. absent are the dots that no log has.
	loaded    map[causal.Dot]version
	collapsed []version
	absent    causal.Dots
	bytes     int
	// erased are the dots that expiry markers have seen. A log may still have their values.
	erased causal.Dots
	// outlined marks the versions in loaded and later that lack their values, and unreadable those of them
	// whose values were not found. See timeline_values.go.
	outlined   map[causal.Dot]bool
	unreadable causal.Dots
	values     valueCache
}

// rewindOptions select the versions that Timeline.rewind reads.
type rewindOptions struct {
	// within are the dots to account for.
	within causal.Dots
	// limit ends the search once it has read this many versions of each actor.
	limit uint64
	// distrustTimes keeps a write out of the cut if its client had seen a version with a later time.
	distrustTimes bool
}

// Rewind reads the versions of the key back to a time. It fails if one is missing that could be
// newer than that time.
func (r *Replayer) Rewind(ms uint64) (*Timeline, error) {
	t := r.newTimeline(ms)
	_, err := t.rewind(rewindOptions{within: r.All(), limit: math.MaxUint64})
	if err == nil || r.Lapsed.Empty() || r.Log.Incomplete() {
		return t, err
	}
	// Each expiry or purge drops the key's log, including the markers of earlier values. Those do not matter if the
	// current value had begun by that time.
	current := r.newTimeline(ms)
	_, currentErr := current.rewind(rewindOptions{within: r.Seen, limit: math.MaxUint64})
	if hadBegun := !current.cut.Intersect(r.Seen).Empty(); hadBegun {
		return current, currentErr
	}
	return t, err
}

func (r *Replayer) newTimeline(ms uint64) *Timeline {
	t := &Timeline{r: r, ms: ms, loaded: make(map[causal.Dot]version), outlined: make(map[causal.Dot]bool)}
	t.values.versions.MaxBytes = 2 * maxCachedValueBytes
	r.DecodePast(r.Source.EncodedDots())
	for v := range r.Known() {
		t.add(v)
	}
	return t
}

// rewind sets t.cut and t.later. It does so even if it fails, with the versions that it has found.
func (t *Timeline) rewind(o rewindOptions) (truncated bool, err error) {
	rest, page := o.within, slices.Collect(t.r.Known())
	for depth, read := uint64(16), uint64(0); ; depth = min(4*depth, fork.PageDots) {
		rest = rest.Minus(t.extendCut(page, o.distrustTimes)).Minus(t.cut)
		// An actor is not read beyond its first gap, unless the cut turns out to cover the gap.
		gaps := t.absent.Intersect(rest)
		next := slices.DeleteFunc(fork.Latest(rest, depth), func(r causal.Range) bool { return fork.HasActor(gaps, r.Actor) })
		if next.Empty() && t.coverGaps(gaps) {
			continue
		}
		truncated = !next.Empty() && read >= o.limit
		if truncated || next.Empty() {
			err = t.gapError(gaps)
			break
		}
		if t.bytes > maxTimelineBytes {
			err = errTooLarge
			break
		}
		page, read = t.load(next), read+depth
	}
	for d, v := range t.loaded {
		if o.within.Contains(d) && !t.cut.Contains(d) {
			t.later = append(t.later, v)
		}
	}
	slices.SortFunc(t.later, fork.CausalOrder)
	return truncated, err
}

// gapError returns the reason why no log has these versions, or nil if there are none.
func (t *Timeline) gapError(gaps causal.Dots) error {
	switch {
	case gaps.Empty():
		return nil
	case gaps.SubsetOf(t.erased):
		return errErased
	default:
		return fork.ErrMissing
	}
}

// extendCut adds the old writes of a page to the cut, and returns the dots of the page.
func (t *Timeline) extendCut(page []version, distrustTimes bool) causal.Dots {
	var dots []causal.Dot
	var old []version
	for _, v := range page {
		if !v.Collapsed() {
			dots = append(dots, v.Dot())
		}
		if v.TimeMs <= t.ms && v.Kind().IsWrite() {
			old = append(old, v)
		}
	}
	slices.SortFunc(old, fork.LargestFirst)
	isNew := func(v version) bool { return v.TimeMs > t.ms }
	for _, v := range old {
		if !v.Seen.SubsetOf(t.cut) && (!distrustTimes || !slices.ContainsFunc(t.parents(v), isNew)) {
			t.cut = t.cut.Union(v.Seen)
		}
	}
	return causal.DotsOf(dots...)
}

// coverGaps adds to the cut the checkpoints that show missing versions to be old, and reports whether
// there were any. If a key was idle after a merge, no write of that time has seen both sides of the merge,
// and the log may have dropped one of them. See old.go for what the time of a checkpoint proves.
func (t *Timeline) coverGaps(gaps causal.Dots) (covered bool) {
	if gaps.Empty() {
		return false
	}
	var newer []causal.Dot
	for d, v := range t.loaded {
		if v.TimeMs > t.ms {
			newer = append(newer, d)
		}
	}
	afterTime := causal.DotsOf(newer...)
	for _, v := range t.loaded {
		isOldCheckpoint := v.Kind() == causal.KindCheckpoint && v.Seen.Intersect(afterTime).Empty()
		if isOldCheckpoint && !v.Seen.Intersect(gaps).Empty() {
			t.cut = t.cut.Union(v.Seen)
			covered = true
		}
	}
	return covered
}

// parents returns the latest version of each actor that the writer of v had seen, as far as they are
// found.
func (t *Timeline) parents(v version) []version { return t.load(fork.Latest(v.Seen.Minus(v.Label), 1)) }

// load returns the versions with these dots that the object or a log has. Some may be outlines.
func (t *Timeline) load(dots causal.Dots) (out []version) {
	var wanted []causal.Dot
	for d := range dots.Minus(t.absent).All() {
		if v, ok := t.loaded[d]; ok {
			out = append(out, v)
		} else {
			wanted = append(wanted, d)
		}
	}
	if len(wanted) == 0 {
		return out
	}
	out = append(out, t.readOutlines(causal.DotsOf(wanted...))...)
	wanted = slices.DeleteFunc(wanted, func(d causal.Dot) bool { return t.loaded[d].Version != nil })
	t.absent = t.absent.Union(causal.DotsOf(wanted...))
	return out
}

func (t *Timeline) add(v version) {
	if v.Collapsed() {
		t.collapsed = append(t.collapsed, v)
	} else {
		t.loaded[v.Dot()] = v
	}
	t.bytes += len(v.Bytes) + versionOverhead
	if v.Expired {
		t.erased = t.erased.Union(v.Seen)
	}
}

// HasWrite reports whether a write with this id is later than the time.
func (t *Timeline) HasWrite(id causal.WriteID) bool {
	return slices.ContainsFunc(t.later, func(v version) bool { return v.Change().ID == id })
}

// isErased reports whether the value of v may no longer be shown.
func (t *Timeline) isErased(v version, nowMs uint64) bool {
	return (v.ExpiresMs != 0 && v.ExpiresMs <= nowMs) || t.erased.Contains(v.Dot())
}

// Entry is one version in the listing of a key's history.
type Entry struct {
	// Version has no content if Erased is set.
	causal.Version
	Erased bool
	// Base is the value that the client of a write had read, or nil if it is unknown or erased.
	Base *causal.Value
	// Merge is the merge that the version has stored, or nil.
	Merge *StoredMerge
}

// Listing has the versions of a key since a time, newest first.
type Listing struct {
	Entries []Entry
	// Complete is false if versions may be missing, and Truncated true if the limit has left some out.
	Complete, Truncated bool
}

// List returns the newest versions that are later than sinceMs, at most limit. Its cost does not
// depend on the number of older ones.
func (r *Replayer) List(sinceMs, nowMs uint64, limit int) Listing {
	t := r.newTimeline(sinceMs)
	truncated, err := t.rewind(rewindOptions{within: r.All(), limit: uint64(limit)})
	versions := slices.DeleteFunc(t.later, func(v version) bool { return v.TimeMs <= sinceMs || v.IsBundle() })
	slices.Reverse(versions)
	slices.SortStableFunc(versions, func(a, b version) int { return cmp.Compare(b.TimeMs, a.TimeMs) })
	out := Listing{Complete: err == nil, Truncated: truncated || len(versions) > limit}
	versions = versions[:min(len(versions), limit)]
	listedBytes, cached := 0, 0
	for i, v := range versions {
		if listedBytes > maxTimelineBytes {
			out.Truncated = true
			break
		}
		if i == cached {
			cached += t.readAhead(versions[i:])
		}
		e, ok := t.entry(v, nowMs)
		if !ok {
			out.Complete = false
			continue
		}
		out.Entries = append(out.Entries, e)
		listedBytes += len(e.Bytes)
	}
	return out
}

// entry returns the entry of a listing for v. It reports false if the value is missing.
func (t *Timeline) entry(v version, nowMs uint64) (Entry, bool) {
	if t.isErased(v, nowMs) {
		e := Entry{Version: *v.Version, Erased: true}
		e.Value = v.Tombstone()
		return e, true
	}
	v, ok := t.withValue(v)
	if !ok {
		return Entry{}, false
	}
	e := Entry{Version: *v.Version, Erased: v.Expired} // it may have been purged since its outline was read
	if e.Erased {
		return e, true
	}
	e.Merge = t.storedMerge(v, nowMs)
	switch {
	case !v.Kind().IsWrite():
	case e.Merge != nil:
		e.Base = &e.Merge.Result
	default:
		e.Base = t.visibleBase(v, nowMs)
	}
	return e, true
}

// visibleBase returns the base of a write if it needs no merge, and has no erased value in it.
func (t *Timeline) visibleBase(w version, nowMs uint64) *causal.Value {
	before := w.Seen.Minus(w.Label)
	base, known := w.Base()
	if (known && base.Deleted) || (w.History != nil && before.Empty()) {
		return &causal.Value{Deleted: true}
	}
	parents := t.parents(w)
	slices.SortFunc(parents, fork.LargestFirst)
	rest := before
	for _, p := range parents {
		if p.Seen.SubsetOf(before.Minus(rest)) {
			continue
		}
		if t.isErased(p, nowMs) {
			return nil
		}
		rest = rest.Minus(p.Seen)
		if !known && before.SubsetOf(p.Seen) {
			whole, ok := t.withValue(p)
			if !ok || whole.Expired {
				return nil
			}
			base, known = whole.Value, true
		}
	}
	if !known || !rest.Empty() {
		return nil
	}
	return &base
}

// Past is the state of a key at an earlier time.
type Past struct {
	// Object has the siblings of that time, with markers for those that had expired by then.
	Object causal.Object
	t      *Timeline
	// heads are its unexpired siblings, and detached the writes that a queue was merging into them.
	heads, detached []version
}

// Past returns the state at the time to which t was rewound. It fails if a value of that state has
// expired or was purged by nowMs.
func (t *Timeline) Past(nowMs uint64) (Past, error) {
	heads, detached, err := t.replayer(nil, t.r.Resolver).headsOf(t.withStoredMerges(t.cut, t.r.All()))
	if err != nil {
		return Past{}, err
	}
	if len(heads) > 1 {
		// A write that replaces an expiry marker names its dot, but not its history.
		var replaced causal.Dots
		for _, head := range heads {
			for _, p := range t.parents(head) {
				replaced = replaced.Union(p.Seen)
			}
		}
		heads = slices.DeleteFunc(heads, func(v version) bool { return v.Label.SubsetOf(replaced) })
	}
	all := slices.Concat(heads, detached)
	var o causal.Object
	for _, v := range all {
		o.Versions = append(o.Versions, *v.Version)
		o.Versions[len(o.Versions)-1].Live = v.Label
	}
	p := Past{Object: o.Expire(t.ms), t: t}
	now := o.Expire(nowMs)
	for i, v := range all {
		// The deadline of a marker that was made to free space is its own time, and means nothing.
		hadExpired := p.Object.Versions[i].Expired && v.TimeMs < v.ExpiresMs && v.ExpiresMs <= t.ms
		switch {
		case hadExpired:
		case now.Versions[i].Expired || t.erased.Contains(v.Dot()):
			return Past{}, errErased
		case i < len(heads):
			p.heads = append(p.heads, v)
		default:
			p.detached = append(p.detached, v)
		}
	}
	return p, nil
}

// withStoredMerges adds to a cut the checkpoints of its writes that are within some dots. They are the merges
// that readers saw.
func (t *Timeline) withStoredMerges(cut, within causal.Dots) causal.Dots {
	for _, v := range t.later {
		if !v.Kind().IsWrite() && v.Label.SubsetOf(within) && v.Seen.Minus(v.Label).SubsetOf(cut) {
			cut = cut.Union(v.Label)
		}
	}
	return cut
}

// NeedsReplay reports whether the siblings of p.Object are not the values that readers could see.
func (p Past) NeedsReplay() bool { return len(p.detached) > 0 }

// Merge returns the merged value, and the reason why that merge is not exact, if any.
func (p Past) Merge() (_ causal.Value, inexact string, _ error) {
	r := p.t.replayer(nil, p.t.r.Resolver)
	v, err := r.mergeThen(p.heads, p.detached)
	return stateAt(State{Value: v}, p.t.ms).Value, r.Inexact, err
}

// overlay is the Log of a Timeline in which some versions are replaced.
type overlay struct {
	Log
	t        *Timeline
	replaced replacements
}

func (l overlay) Versions(dots causal.Dots) (out []causal.Version) {
	for _, stored := range l.t.withValues(l.t.load(dots)) {
		v, err := l.replaced.apply(stored)
		if err != nil {
			l.t.unreadable = l.t.unreadable.Union(stored.Label)
			continue
		}
		out = append(out, v)
	}
	return out
}

func (l overlay) Summaries(dots causal.Dots) (out []causal.Summary) {
	// The id of a version without a change is derived from its value.
	var derived []version
	for _, v := range l.t.load(dots) {
		other, isReplaced := l.replaced[v.Dot()]
		switch {
		case v.History == nil || v.Collapsed():
		case isReplaced:
			out = append(out, other.version.Summary())
		case v.HasChange():
			out = append(out, v.Summary())
		default:
			derived = append(derived, v)
		}
	}
	for len(derived) > 0 {
		n := l.t.readAhead(derived)
		for _, v := range l.t.withValues(derived[:n]) {
			out = append(out, v.Summary())
		}
		derived = derived[n:]
	}
	return out
}

// replayer returns a Replayer that has no siblings and reads all versions through an overlay.
func (t *Timeline) replayer(replaced replacements, resolver Resolver) *Replayer {
	h := fork.History{Log: overlay{t.r.Log, t, replaced}, Seen: t.r.Seen, Lapsed: t.r.Lapsed}
	for _, v := range t.collapsed { // no single dot finds them
		if v.Label.SubsetOf(t.cut) {
			h.Added = append(h.Added, v)
		}
	}
	return newReplayer(h, causal.Object{}, resolver)
}

// headsOf returns the versions whose histories make up dots. Detached writes are returned
// separately, because their values lack changes that their histories name.
func (r *Replayer) headsOf(dots causal.Dots) (heads, detached []version, err error) {
	for rest := dots; !rest.Empty(); {
		var best version
		tips := fork.Latest(rest, 1)
		r.Fetch(tips)
		for d := range tips.All() {
			if v, ok := r.Lookup(d); ok && (best.Version == nil || fork.LargestFirst(v, best) < 0) {
				best = v
			}
		}
		switch {
		case best.Version == nil || !best.Seen.SubsetOf(dots):
			return nil, nil, fork.ErrMissing
		case best.Kind() == causal.KindDetached:
			detached, rest = append(detached, best), rest.Minus(best.Label)
		default:
			heads = append(slices.DeleteFunc(heads, func(v version) bool { return v.Seen.SubsetOf(best.Seen) }), best)
			rest = rest.Minus(best.Seen)
		}
	}
	slices.SortFunc(detached, fork.CausalOrder)
	return heads, detached, nil
}

// mergeThen merges heads as a read does, and then adds writes one by one, as a queue does.
func (r *Replayer) mergeThen(heads, writes []version) (causal.Value, error) {
	s, err := r.mergeSides(frozen.Input{Sides: heads, Siblings: heads})
	if err != nil {
		return causal.Value{}, err
	}
	s.Seen, _ = fork.UnionAndIntersection(heads)
	for _, w := range writes {
		isRetry := false
		if r.isNext(s, w) && w.Kind() != causal.KindNoContext {
			_, isRetry, err = r.FindDuplicate(w.Change().ID, s.Seen.Minus(w.Seen), r.StartOf(w.Label))
		}
		switch {
		case err != nil:
		case isRetry || w.Label.SubsetOf(s.Seen):
			s = s.With(w, s.Value)
		default:
			s, err = r.mergeLast(s, w)
		}
		if err != nil {
			return causal.Value{}, err
		}
	}
	return s.Value, nil
}
