package replay

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// ErrHistory is wrapped by all errors that prevent an exact merge, except those of the resolver.
var ErrHistory = errors.New("no exact merge is possible")

var (
	errMissing      = fmt.Errorf("%w: earlier versions of the key are not available", ErrHistory)
	errNoRoom       = fmt.Errorf("%w, and the key has no room for another deferred write", errMissing)
	errUntraced     = fmt.Errorf("%w: a sibling was written without ancestors", ErrHistory)
	errNoBase       = fmt.Errorf("%w: the value that a writer had read is not known", ErrHistory)
	errResolutions  = fmt.Errorf("%w: two clients have resolved the same conflict", ErrHistory)
	errDependent    = fmt.Errorf("%w: a write depends on others that only one side has seen", ErrHistory)
	errValueExpired = fmt.Errorf("%w: a value that a writer had read has expired", ErrHistory)
	errTooCostly    = fmt.Errorf("%w: too many writes would have to be replayed", ErrHistory)
)

// ErrLong ends a merge that would have to read many versions, if Replayer.Brief is set. A Planner returns
// it for a write that has to wait for the end of such a merge.
var ErrLong = errors.New("the siblings are still being merged")

const (
	// PageDots is the maximum number of dots whose entries are requested from the log at once.
	PageDots = 4096
	// longDots is the number of versions above which a merge counts as long.
	longDots = 2 * causal.MaxMerges
	// maxScanDots bounds the versions on one side of a fork, and thus the memory for their ids.
	maxScanDots = 1 << 22
	// maxCachedSummaries bounds the summaries that a Replayer caches.
	maxCachedSummaries = 1 << 16
)

// Log finds the versions of one key that are not in its object. The results have at most one element
// for each requested dot, and none for other dots.
type Log interface {
	Summaries(dots causal.Dots) []causal.Summary
	Versions(dots causal.Dots) []causal.Version
	// Incomplete reports whether a version that was not found may be on a node that did not answer.
	Incomplete() bool
	// Reachable reports whether the node that has issued an actor's dots seems to be up.
	Reachable(causal.Actor) bool
	// RetryWindow is the time before a write in which a missing version may hide an earlier attempt of it.
	RetryWindow() time.Duration
}

// emptyLog is the log of a Replayer that has only the object.
type emptyLog struct{}

func (emptyLog) Summaries(causal.Dots) []causal.Summary { return nil }
func (emptyLog) Versions(causal.Dots) []causal.Version  { return nil }
func (emptyLog) Incomplete() bool                       { return false }
func (emptyLog) Reachable(causal.Actor) bool            { return true }
func (emptyLog) RetryWindow() time.Duration             { return math.MaxInt64 }

// version pairs a causal.Version with the set of dots that it has seen, including its own.
type version struct {
	*causal.Version
	seen causal.Dots
}

func newVersion(v *causal.Version) version {
	if v.History == nil {
		return version{v, v.Label}
	}
	return version{v, v.History.Seen.All()}
}

func (v version) kind() causal.Kind { return v.Change().Kind }

// collapsed reports whether the version replaced several siblings without a dot of its own.
func (v version) collapsed() bool { return v.Label.Exceeds(1) }

// history looks up the versions of one key, first in its object and then in the log.
//
// Garbage collection prunes finished actors from an object, but not from tokens, log entries or
// replicas that it missed. Histories are therefore adjusted before they are compared: complete adds
// actors that were pruned only from some versions, and withoutPruned removes the others.
type history struct {
	log Log
	// Brief makes a long merge fail with ErrLong, so that its caller can wait for a checkpoint.
	Brief bool
	// heads are the object's unexpired siblings, and seen is the union of their histories.
	heads []version
	seen  causal.Dots
	// lapsed are the dots that only expired siblings had seen; see expiry.go.
	lapsed causal.Dots
	// expiredAttempts are the lapsed dots of siblings whose retries have expired; see restart.go.
	expiredAttempts causal.Dots
	// stored are the siblings and the decoded past of source, and added the versions from the log and the
	// drafts. A search among both must first call decodePast for the dots that it is about.
	source        causal.Object
	stored, added []version
	// summaries caches the summaries fetched from the log, and those of stored and added[:summarized].
	summaries  map[causal.Dot]causal.Summary
	summarized int
	usedLog    bool
	index      resetIndex
	// blindDeletes has each actor's latest delete without a context that a search has met; see survivors.go.
	blindDeletes causal.Dots
}

func newHistory(o causal.Object, log Log) history {
	o = o.Traced()
	h := history{log: log, source: o, stored: make([]version, 0, len(o.Versions)+len(o.Past))}
	h.addStored(o.Versions)
	h.addStored(o.Past)
	for _, head := range h.stored[:len(o.Versions)] {
		h.decodePastBeyond(head.seen) // now, because heads must remain a part of stored while they are completed
	}
	h.heads = h.stored[:len(o.Versions):len(o.Versions)]
	if o.HasMarker() {
		h.heads = slicesx.Without(h.heads, isMarker)
	}
	all := o.Basis().All()
	for i := range h.heads {
		head := &h.heads[i]
		head.seen = h.complete(head.seen)
		h.seen = h.seen.Union(head.seen)
		if head.History == nil {
			h.seen = h.seen.Union(all.Minus(o.Markers()))
		}
	}
	h.lapsed = all.Minus(h.seen)
	h.dropExpiredAttempts()
	return h
}

func (h *history) addStored(versions []causal.Version) {
	for i := range versions {
		v := newVersion(&versions[i])
		h.stored = append(h.stored, v)
		if h.summaries != nil {
			h.addSummary(v)
		}
	}
}

// decodePast makes sure that the object's past versions with any of these dots are known.
func (h *history) decodePast(dots causal.Dots) {
	for !dots.Intersect(h.source.EncodedDots()).Empty() {
		h.decodeMorePast()
	}
}

// decodePastBeyond makes sure that the object's past versions that could extend the history seen are known.
func (h *history) decodePastBeyond(seen causal.Dots) {
	for !h.source.EncodedDots().SubsetOf(seen) {
		h.decodeMorePast()
	}
}

func (h *history) decodeMorePast() {
	n := len(h.source.Past)
	h.source = h.source.DecodeMorePast()
	h.addStored(h.source.Past[n:])
}

// known iterates over the versions that are in memory.
func (h *history) known() iter.Seq[version] {
	return func(yield func(version) bool) {
		for _, versions := range [2][]version{h.stored, h.added} {
			for _, v := range versions {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// find returns the first known version that matches.
func (h *history) find(matches func(version) bool) (version, bool) {
	for v := range h.known() {
		if matches(v) {
			return v, true
		}
	}
	return version{}, false
}

// complete extends seen by the history of each known version whose dots it contains.
func (h *history) complete(seen causal.Dots) causal.Dots {
	h.decodePastBeyond(seen)
	for v := range h.known() {
		if !v.seen.SubsetOf(seen) && v.Label.SubsetOf(seen) {
			seen = seen.Union(v.seen)
		}
	}
	return seen
}

// withoutPruned removes pruned actors from seen, the history of the versions in labels. If the
// object has seen those versions, an actor that it lacks can only have been pruned.
func (h *history) withoutPruned(seen, labels causal.Dots) causal.Dots {
	if labels.SubsetOf(h.seen) {
		return withoutPrunedFrom(h.seen, seen, labels)
	}
	return withoutPrunedFrom(h.all(), seen, labels)
}

func withoutPrunedFrom(object, seen, labels causal.Dots) causal.Dots {
	if labels.Empty() || !labels.SubsetOf(object) || seen.SubsetOf(object) {
		return seen
	}
	return slicesx.Filter(seen, func(r causal.Range) bool { return hasActor(object, r.Actor) })
}

func hasActor(dots causal.Dots, a causal.Actor) bool {
	return slices.ContainsFunc(dots, func(r causal.Range) bool { return r.Actor == a })
}

// lookup returns the known version with a dot or, failing that, a collapsed version that covers it.
func (h *history) lookup(d causal.Dot) (found version, ok bool) {
	h.decodePast(causal.DotsOf(d))
	for v := range h.known() {
		if v.Label.Contains(d) && (!ok || v.Label.SubsetOf(found.Label)) {
			found, ok = v, true
		}
	}
	return found, ok
}

// fetch loads the versions with the given dots from the log into h.added. It skips those that the
// log does not have.
func (h *history) fetch(dots causal.Dots) {
	h.decodePast(dots)
	for v := range h.known() {
		if dots = dots.Minus(v.Label); dots.Empty() {
			break
		}
	}
	if dots.Empty() {
		return
	}
	h.usedLog = true
	for _, logged := range h.log.Versions(dots) {
		v := newVersion(&logged)
		v.seen = h.withoutPruned(v.seen, v.Label)
		h.added = append(h.added, v)
	}
}

// versions returns the versions with these dots, all of which must be found.
func (h *history) versions(dots causal.Dots) ([]version, error) {
	h.fetch(dots)
	var out []version
	for d := range dots.All() {
		v, ok := h.lookup(d)
		if !ok {
			return nil, errMissing
		}
		v.seen = h.complete(v.seen)
		out = append(out, v)
	}
	return out, nil
}

// checkLong is called before the versions with these dots are read. If they are many, it looks up
// the latest one of each actor. Those are the first to be missing in a network partition, so the cost
// of finding that out does not grow with the duration of the partition.
func (h *history) checkLong(dots causal.Dots) error {
	if !dots.Exceeds(longDots) {
		return nil
	}
	if err := h.scanPages(latest(dots, 1), func(causal.Summary) {}); err != nil && h.log.Incomplete() {
		return err
	}
	if h.Brief {
		h.usedLog = true
		return ErrLong
	}
	return nil
}

// scanWrites calls visit for every write among dots, in no particular order. It fails if a dot is
// not found, because the gap could hide a copy of a write.
func (h *history) scanWrites(dots causal.Dots, visit func(causal.Summary)) error {
	if err := h.checkLong(dots); err != nil {
		return err
	}
	if dots.Exceeds(maxScanDots) {
		return errTooCostly
	}
	return h.scanPages(dots, visit)
}

func (h *history) scanPages(dots causal.Dots, visit func(causal.Summary)) error {
	return h.scanVersions(dots, func(s causal.Summary) {
		if s.Kind.IsWrite() {
			h.noteDelete(s)
			visit(s)
		}
	})
}

// scanVersions is like scanPages, but also visits the versions that are no writes.
func (h *history) scanVersions(dots causal.Dots, visit func(causal.Summary)) error {
	h.decodePast(dots)
	h.summarize()
	var page []causal.Dot
	for d := range dots.All() {
		if s, ok := h.summaries[d]; ok {
			visit(s)
		} else if page = append(page, d); len(page) == PageDots {
			if err := h.scanLog(causal.DotsOf(page...), visit); err != nil {
				return err
			}
			page = page[:0]
		}
	}
	return h.scanLog(causal.DotsOf(page...), visit)
}

func (h *history) scanLog(page causal.Dots, visit func(causal.Summary)) error {
	for v := range h.known() {
		if !page.Empty() && v.collapsed() { // its parts have no ids
			for d := range page.Intersect(v.Label).All() {
				visit(causal.Summary{Dot: d, Derived: true})
			}
			page = page.Minus(v.Label)
		}
	}
	if page.Empty() {
		return nil
	}
	h.usedLog = true
	found := h.log.Summaries(page)
	for _, s := range found {
		if len(h.summaries) < maxCachedSummaries {
			h.summaries[s.Dot] = s
		}
		visit(s)
	}
	if page.Exceeds(uint64(len(found))) {
		return errMissing
	}
	return nil
}

func (h *history) summarize() {
	if h.summaries == nil {
		h.summaries = make(map[causal.Dot]causal.Summary, len(h.stored)+len(h.added))
		for _, v := range h.stored {
			h.addSummary(v)
		}
	}
	for _, v := range h.added[h.summarized:] {
		h.addSummary(v)
	}
	h.summarized = len(h.added)
}

func (h *history) addSummary(v version) {
	if v.History != nil && !v.collapsed() {
		h.summaries[v.Dot()] = v.Summary()
	}
}

// findDuplicate searches dots for a write with the given id. Missing history is an error only if
// there is no match, and if it is not old at the time sinceMs; see old.go.
func (h *history) findDuplicate(id causal.WriteID, dots causal.Dots, sinceMs func() uint64) (dot causal.Dot, found bool, err error) {
	m, err := h.search(causal.Summary{ID: id}, dots, sinceMs)
	return m.attempt, m.isRetry, err
}

// matches is what a search has found among the writes that the client of another write had not seen.
type matches struct {
	// attempt is another attempt of that write, if isRetry is set.
	attempt causal.Dot
	isRetry bool
	// reused means that a different write has the same context, and unreported that neither client was told.
	reused, unreported bool
	// deleted and replaced mean that there is a reset of that kind.
	deleted, replaced bool
}

// search is like findDuplicate, but also looks for different writes with the context of w, and for resets.
func (h *history) search(w causal.Summary, dots causal.Dots, sinceMs func() uint64) (m matches, err error) {
	_, err = h.scanRecent(dots, sinceMs, func(s causal.Summary) {
		if s.ID == w.ID {
			m.attempt, m.isRetry = s.Dot, true
		}
		m.reused = m.reused || reusesContext(w, s)
		m.unreported = m.unreported || isUnreportedReuse(w, s)
		m.deleted = m.deleted || s.Deleted
		m.replaced = m.replaced || (isReset(s) && !s.Deleted)
	})
	if m.isRetry {
		return m, nil
	}
	return m, err
}

// latest returns the last n dots of each range.
func latest(dots causal.Dots, n uint64) causal.Dots {
	out := slices.Clone(dots)
	for i, r := range out {
		if r.To-r.From >= n {
			out[i].From = r.To - n + 1
		}
	}
	return out
}

// earliest returns the first n dots of each actor.
func earliest(dots causal.Dots, n uint64) (out causal.Dots) {
	var left uint64
	for i, r := range dots {
		if i == 0 || r.Actor != dots[i-1].Actor {
			left = n
		}
		if left > 0 {
			r.To = min(r.To, r.From+left-1)
			out = append(out, r)
			left -= r.To - r.From + 1
		}
	}
	return out
}

// largestWithin returns the state of the version with the largest history within seen, or the empty
// state. That version is nearly always among the last of its actor, so the search goes backwards.
func (h *history) largestWithin(seen causal.Dots) State {
	best := h.largestKnownWithin(seen)
	for depth := uint64(1); depth <= causal.MaxMerges && !seen.SubsetOf(best.Seen); depth *= 16 {
		h.fetch(latest(seen.Minus(best.Seen), depth))
		if best = h.largestKnownWithin(seen); h.hasMarkerIn(seen.Minus(best.Seen)) {
			if value, err := h.recoverValue(seen); err == nil {
				return State{Value: value, Seen: seen}
			}
		}
	}
	return best
}

func (h *history) largestKnownWithin(seen causal.Dots) State {
	best := h.largestDecodedWithin(seen)
	for !seen.SubsetOf(best.seen) && !seen.Intersect(h.source.EncodedDots()).Empty() {
		h.decodeMorePast()
		best = h.largestDecodedWithin(seen)
	}
	if best.Version == nil {
		return State{Value: causal.Value{Deleted: true}}
	}
	best.seen = h.complete(best.seen)
	return best.state()
}

func (h *history) largestDecodedWithin(seen causal.Dots) (best version) {
	for v := range h.known() {
		if v.hasWholeValue() && v.seen.SubsetOf(seen) && (best.Version == nil || largestFirst(v, best) < 0) {
			best = v
		}
	}
	return best
}

// release removes the versions that have been added since len(h.added) was n.
func (h *history) release(n int) {
	clear(h.added[n:])
	h.added = h.added[:n]
	h.summarized = min(h.summarized, n)
}

// forget removes added[i], a draft that is not part of the plan yet.
func (h *history) forget(i int) {
	h.summarize()
	delete(h.summaries, h.added[i].Dot())
	h.added = slices.Delete(h.added, i, i+1)
	h.summarized--
	h.index = resetIndex{}
}
