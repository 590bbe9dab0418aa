package fork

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
	ErrMissing      = fmt.Errorf("%w: earlier versions of the key are not available", ErrHistory)
	ErrNoRoom       = fmt.Errorf("%w, and the key has no room for another deferred write", ErrMissing)
	ErrUntraced     = fmt.Errorf("%w: a sibling was written without ancestors", ErrHistory)
	ErrNoBase       = fmt.Errorf("%w: the value that a writer had read is not known", ErrHistory)
	ErrResolutions  = fmt.Errorf("%w: two clients have resolved the same conflict", ErrHistory)
	ErrDependent    = fmt.Errorf("%w: a write depends on others that only one side has seen", ErrHistory)
	ErrValueExpired = fmt.Errorf("%w: a value that a writer had read has expired", ErrHistory)
	ErrTooCostly    = fmt.Errorf("%w: too many writes would have to be replayed", ErrHistory)
)

// ErrLong ends a merge that would have to read many versions, if Replayer.Brief is set. A Planner returns
// it for a write that has to wait for the end of such a merge.
var ErrLong = errors.New("the siblings are still being merged")

const (
	// PageDots is the maximum number of dots whose entries are requested from the log at once.
	PageDots = 4096
	// LongDots is the number of versions above which a merge counts as long.
	LongDots = 2 * causal.MaxMerges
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

// EmptyLog is the log of a Replayer that has only the object.
type EmptyLog struct{}

// Summaries finds none.
func (EmptyLog) Summaries(causal.Dots) []causal.Summary { return nil }

// Versions finds none.
func (EmptyLog) Versions(causal.Dots) []causal.Version { return nil }

// Incomplete is false, because no node is asked.
func (EmptyLog) Incomplete() bool { return false }

// Reachable is true for every actor.
func (EmptyLog) Reachable(causal.Actor) bool { return true }

// RetryWindow has no end.
func (EmptyLog) RetryWindow() time.Duration { return math.MaxInt64 }

// Version pairs a causal.Version with the set of dots that it has seen, including its own.
type Version struct {
	*causal.Version
	Seen causal.Dots
}

// NewVersion returns v with its history, or with only its label if it has none.
func NewVersion(v *causal.Version) Version {
	if v.History == nil {
		return Version{v, v.Label}
	}
	return Version{v, v.History.Seen.All()}
}

func (v Version) Kind() causal.Kind { return v.Change().Kind }

// Collapsed reports whether the version replaced several siblings without a dot of its own.
func (v Version) Collapsed() bool { return v.Label.Exceeds(1) }

// History looks up the versions of one key, first in its object and then in the log.
//
// Garbage collection prunes finished actors from an object, but not from tokens, log entries or
// replicas that it missed. Histories are therefore adjusted before they are compared: complete adds
// actors that were pruned only from some versions, and withoutPruned removes the others.
type History struct {
	Log Log
	// Brief makes a long merge fail with ErrLong, so that its caller can wait for a checkpoint.
	Brief bool
	// Heads are the object's unexpired siblings, and seen is the union of their histories.
	Heads []Version
	Seen  causal.Dots
	// Lapsed are the dots that only expired siblings had seen; see expiry.go.
	Lapsed causal.Dots
	// ExpiredAttempts are the lapsed dots of siblings whose retries have expired; see restart.go.
	ExpiredAttempts causal.Dots
	// stored are the siblings and the decoded past of source, and added the versions from the log and the
	// drafts. A search among both must first call decodePast for the dots that it is about.
	Source        causal.Object
	stored, Added []Version
	// summaries caches the summaries fetched from the log, and those of stored and added[:summarized].
	summaries  map[causal.Dot]causal.Summary
	summarized int
	UsedLog    bool
	index      resetIndex
	// BlindDeletes has each actor's latest delete without a context that a search has met; see frozen/survivors.go.
	BlindDeletes causal.Dots
}

// NewHistory returns the history of o, which asks log for the versions that o lacks.
func NewHistory(o causal.Object, log Log) History {
	o = o.Traced()
	h := History{Log: log, Source: o, stored: make([]Version, 0, len(o.Versions)+len(o.Past))}
	h.addStored(o.Versions)
	h.addStored(o.Past)
	for _, head := range h.stored[:len(o.Versions)] {
		h.decodePastBeyond(head.Seen) // now, because heads must remain a part of stored while they are completed
	}
	h.Heads = h.stored[:len(o.Versions):len(o.Versions)]
	if o.HasMarker() {
		h.Heads = slicesx.Without(h.Heads, IsMarker)
	}
	all := o.Basis().All()
	for i := range h.Heads {
		head := &h.Heads[i]
		head.Seen = h.Complete(head.Seen)
		h.Seen = h.Seen.Union(head.Seen)
		if head.History == nil {
			h.Seen = h.Seen.Union(all.Minus(o.Markers()))
		}
	}
	h.Lapsed = all.Minus(h.Seen)
	h.dropExpiredAttempts()
	return h
}

func (h *History) addStored(versions []causal.Version) {
	for i := range versions {
		v := NewVersion(&versions[i])
		h.stored = append(h.stored, v)
		if h.summaries != nil {
			h.addSummary(v)
		}
	}
}

// DecodePast makes sure that the object's past versions with any of these dots are known.
func (h *History) DecodePast(dots causal.Dots) {
	for !dots.Intersect(h.Source.EncodedDots()).Empty() {
		h.decodeMorePast()
	}
}

// decodePastBeyond makes sure that the object's past versions that could extend the history seen are known.
func (h *History) decodePastBeyond(seen causal.Dots) {
	for !h.Source.EncodedDots().SubsetOf(seen) {
		h.decodeMorePast()
	}
}

func (h *History) decodeMorePast() {
	n := len(h.Source.Past)
	h.Source = h.Source.DecodeMorePast()
	h.addStored(h.Source.Past[n:])
}

// Known iterates over the versions that are in memory.
func (h *History) Known() iter.Seq[Version] {
	return func(yield func(Version) bool) {
		for _, versions := range [2][]Version{h.stored, h.Added} {
			for _, v := range versions {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// Find returns the first known version that matches.
func (h *History) Find(matches func(Version) bool) (Version, bool) {
	for v := range h.Known() {
		if matches(v) {
			return v, true
		}
	}
	return Version{}, false
}

// Complete extends seen by the history of each known version whose dots it contains.
func (h *History) Complete(seen causal.Dots) causal.Dots {
	h.decodePastBeyond(seen)
	for v := range h.Known() {
		if !v.Seen.SubsetOf(seen) && v.Label.SubsetOf(seen) {
			seen = seen.Union(v.Seen)
		}
	}
	return seen
}

// WithoutPruned removes pruned actors from seen, the history of the versions in labels. If the
// object has seen those versions, an actor that it lacks can only have been pruned.
func (h *History) WithoutPruned(seen, labels causal.Dots) causal.Dots {
	if labels.SubsetOf(h.Seen) {
		return WithoutPrunedFrom(h.Seen, seen, labels)
	}
	return WithoutPrunedFrom(h.All(), seen, labels)
}

// WithoutPrunedFrom is like [History.WithoutPruned], for an object with the given dots.
func WithoutPrunedFrom(object, seen, labels causal.Dots) causal.Dots {
	if labels.Empty() || !labels.SubsetOf(object) || seen.SubsetOf(object) {
		return seen
	}
	return slicesx.Filter(seen, func(r causal.Range) bool { return HasActor(object, r.Actor) })
}

// HasActor reports whether dots has one of a.
func HasActor(dots causal.Dots, a causal.Actor) bool {
	return slices.ContainsFunc(dots, func(r causal.Range) bool { return r.Actor == a })
}

// Lookup returns the known version with a dot or, failing that, a collapsed version that covers it.
func (h *History) Lookup(d causal.Dot) (found Version, ok bool) {
	h.DecodePast(causal.DotsOf(d))
	for v := range h.Known() {
		if v.Label.Contains(d) && (!ok || v.Label.SubsetOf(found.Label)) {
			found, ok = v, true
		}
	}
	return found, ok
}

// Fetch loads the versions with the given dots from the log into h.added. It skips those that the
// log does not have.
func (h *History) Fetch(dots causal.Dots) {
	h.DecodePast(dots)
	for v := range h.Known() {
		if dots = dots.Minus(v.Label); dots.Empty() {
			break
		}
	}
	if dots.Empty() {
		return
	}
	h.UsedLog = true
	for _, logged := range h.Log.Versions(dots) {
		v := NewVersion(&logged)
		v.Seen = h.WithoutPruned(v.Seen, v.Label)
		h.Added = append(h.Added, v)
	}
}

// Versions returns the versions with these dots, all of which must be found.
func (h *History) Versions(dots causal.Dots) ([]Version, error) {
	h.Fetch(dots)
	var out []Version
	for d := range dots.All() {
		v, ok := h.Lookup(d)
		if !ok {
			return nil, ErrMissing
		}
		v.Seen = h.Complete(v.Seen)
		out = append(out, v)
	}
	return out, nil
}

// CheckLong is called before the versions with these dots are read. If they are many, it looks up
// the latest one of each actor. Those are the first to be missing in a network partition, so the cost
// of finding that out does not grow with the duration of the partition.
func (h *History) CheckLong(dots causal.Dots) error {
	if !dots.Exceeds(LongDots) {
		return nil
	}
	if err := h.scanPages(Latest(dots, 1), func(causal.Summary) {}); err != nil && h.Log.Incomplete() {
		return err
	}
	if h.Brief {
		h.UsedLog = true
		return ErrLong
	}
	return nil
}

// ScanWrites calls visit for every write among dots, in no particular order. It fails if a dot is
// not found, because the gap could hide a copy of a write.
func (h *History) ScanWrites(dots causal.Dots, visit func(causal.Summary)) error {
	if err := h.CheckLong(dots); err != nil {
		return err
	}
	if dots.Exceeds(maxScanDots) {
		return ErrTooCostly
	}
	return h.scanPages(dots, visit)
}

func (h *History) scanPages(dots causal.Dots, visit func(causal.Summary)) error {
	return h.ScanVersions(dots, func(s causal.Summary) {
		if s.Kind.IsWrite() {
			h.NoteDelete(s)
			visit(s)
		}
	})
}

// ScanVersions is like scanPages, but also visits the versions that are no writes.
func (h *History) ScanVersions(dots causal.Dots, visit func(causal.Summary)) error {
	h.DecodePast(dots)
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

func (h *History) scanLog(page causal.Dots, visit func(causal.Summary)) error {
	for v := range h.Known() {
		if !page.Empty() && v.Collapsed() { // its parts have no ids
			for d := range page.Intersect(v.Label).All() {
				visit(causal.Summary{Dot: d, Derived: true})
			}
			page = page.Minus(v.Label)
		}
	}
	if page.Empty() {
		return nil
	}
	h.UsedLog = true
	found := h.Log.Summaries(page)
	for _, s := range found {
		if len(h.summaries) < maxCachedSummaries {
			h.summaries[s.Dot] = s
		}
		visit(s)
	}
	if page.Exceeds(uint64(len(found))) {
		return ErrMissing
	}
	return nil
}

func (h *History) summarize() {
	if h.summaries == nil {
		h.summaries = make(map[causal.Dot]causal.Summary, len(h.stored)+len(h.Added))
		for _, v := range h.stored {
			h.addSummary(v)
		}
	}
	for _, v := range h.Added[h.summarized:] {
		h.addSummary(v)
	}
	h.summarized = len(h.Added)
}

func (h *History) addSummary(v Version) {
	if v.History != nil && !v.Collapsed() {
		h.summaries[v.Dot()] = v.Summary()
	}
}

// FindDuplicate searches dots for a write with the given id. Missing history is an error only if
// there is no match, and if it is not old at the time sinceMs; see old.go.
func (h *History) FindDuplicate(id causal.WriteID, dots causal.Dots, sinceMs func() uint64) (dot causal.Dot, found bool, err error) {
	m, err := h.Search(causal.Summary{ID: id}, dots, sinceMs)
	return m.Attempt, m.IsRetry, err
}

// Matches is what a search has found among the writes that the client of another write had not seen.
type Matches struct {
	// Attempt is another attempt of that write, if isRetry is set.
	Attempt causal.Dot
	IsRetry bool
	// Reused means that a different write has the same context, and unreported that neither client was told.
	Reused, Unreported bool
	// Deleted and replaced mean that there is a reset of that kind.
	Deleted, Replaced bool
	// DeletedAll means that one of the deletes had no context.
	DeletedAll bool
}

// Search is like findDuplicate, but also looks for different writes with the context of w, and for resets.
func (h *History) Search(w causal.Summary, dots causal.Dots, sinceMs func() uint64) (m Matches, err error) {
	_, err = h.ScanRecent(dots, sinceMs, func(s causal.Summary) {
		if s.ID == w.ID {
			m.Attempt, m.IsRetry = s.Dot, true
		}
		m.Reused = m.Reused || reusesContext(w, s)
		m.Unreported = m.Unreported || IsUnreportedReuse(w, s)
		m.Deleted = m.Deleted || s.Deleted
		m.DeletedAll = m.DeletedAll || DeletesAll(s)
		m.Replaced = m.Replaced || (IsReset(s) && !s.Deleted)
	})
	if m.IsRetry {
		return m, nil
	}
	return m, err
}

// Latest returns the last n dots of each range.
func Latest(dots causal.Dots, n uint64) causal.Dots {
	out := slices.Clone(dots)
	for i, r := range out {
		if r.To-r.From >= n {
			out[i].From = r.To - n + 1
		}
	}
	return out
}

// Earliest returns the first n dots of each actor.
func Earliest(dots causal.Dots, n uint64) (out causal.Dots) {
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

// LargestWithin returns the state of the version with the largest history within seen, or the empty
// state. That version is nearly always among the last of its actor, so the search goes backwards.
func (h *History) LargestWithin(seen causal.Dots) State {
	best := h.largestKnownWithin(seen)
	for depth := uint64(1); depth <= causal.MaxMerges && !seen.SubsetOf(best.Seen); depth *= 16 {
		h.Fetch(Latest(seen.Minus(best.Seen), depth))
		if best = h.largestKnownWithin(seen); h.HasMarkerIn(seen.Minus(best.Seen)) {
			if value, err := h.RecoverValue(seen); err == nil {
				return State{Value: value, Seen: seen}
			}
		}
	}
	return best
}

func (h *History) largestKnownWithin(seen causal.Dots) State {
	best := h.largestDecodedWithin(seen)
	for !seen.SubsetOf(best.Seen) && !seen.Intersect(h.Source.EncodedDots()).Empty() {
		h.decodeMorePast()
		best = h.largestDecodedWithin(seen)
	}
	if best.Version == nil {
		return State{Value: causal.Value{Deleted: true}}
	}
	best.Seen = h.Complete(best.Seen)
	return best.State()
}

func (h *History) largestDecodedWithin(seen causal.Dots) (best Version) {
	for v := range h.Known() {
		if v.hasWholeValue() && v.Seen.SubsetOf(seen) && (best.Version == nil || LargestFirst(v, best) < 0) {
			best = v
		}
	}
	return best
}

// Release removes the versions that have been added since len(h.added) was n.
func (h *History) Release(n int) {
	clear(h.Added[n:])
	h.Added = h.Added[:n]
	h.summarized = min(h.summarized, n)
}

// Forget removes added[i], a draft that is not part of the plan yet.
func (h *History) Forget(i int) {
	h.summarize()
	delete(h.summaries, h.Added[i].Dot())
	h.Added = slices.Delete(h.Added, i, i+1)
	h.summarized--
	h.index = resetIndex{}
}
