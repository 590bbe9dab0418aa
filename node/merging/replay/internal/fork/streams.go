package fork

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
)

// maxHeldBesideStreams is like maxHeldVersions. It is small because every lookup searches those versions, and most can be
// had again from the pages.
const maxHeldBesideStreams = 16

// streams yields a set of versions in time order; see order.go. It holds two pages of each actor's versions.
type streams struct {
	r      *History
	actors []*stream
}

// stream has the remaining versions of one actor.
type stream struct {
	page   []Version
	unread causal.Dots
	// recent has the last two pages, whole.
	recent [2][]Version
	// size is the length of the next page.
	size uint64
}

func newStreams(r *History, dots causal.Dots) *streams {
	s := &streams{r: r}
	for i, d := range dots {
		if i == 0 || d.Actor != dots[i-1].Actor {
			s.actors = append(s.actors, &stream{size: 1})
		}
		last := s.actors[len(s.actors)-1]
		last.unread = append(last.unread, d)
	}
	return s
}

// next returns the earliest version that has seen none of the others in todo, the dots that next has not returned yet.
func (s *streams) next(todo causal.Dots) (Version, error) {
	if err := s.fill(); err != nil {
		return Version{}, err
	}
	slices.SortFunc(s.actors, func(a, b *stream) int { return timeOrder(a.page[0], b.page[0]) })
	for _, a := range s.actors {
		if v := a.page[0]; v.Seen.Intersect(todo).SubsetOf(v.Label) {
			a.page = a.page[1:]
			return v, nil
		}
	}
	return Version{}, ErrMissing
}

// fill reads the next page of each actor that has used up its last one, with one request.
func (s *streams) fill() error {
	s.actors = slices.DeleteFunc(s.actors, func(a *stream) bool { return len(a.page) == 0 && a.unread.Empty() })
	var wanted causal.Dots
	for _, a := range s.actors {
		if len(a.page) == 0 {
			wanted = wanted.Union(Earliest(a.unread, a.size))
		}
	}
	if wanted.Empty() {
		return nil
	}
	found := s.r.read(wanted)
	for _, a := range s.actors {
		if len(a.page) > 0 {
			continue
		}
		// A log returns only a part of a page whose values are too large.
		dots := Earliest(a.unread, a.size)
		a.page = leadingRun(found, dots)
		if len(a.page) == 0 {
			if a.size == 1 {
				return ErrMissing
			}
			a.size = 1
			return s.fill()
		}
		s.r.completePage(a.page)
		if slicesx.All(a.page, func(v Version) bool { return v.History != nil && !v.Collapsed() }) { // as in a log
			a.recent = [2][]Version{a.page, a.recent[0]}
		}
		a.unread = a.unread.Minus(Earliest(dots, uint64(len(a.page))))
		if ValueBytes(a.page) < SmallPageBytes {
			a.size = min(2*a.size, MaxPageVersions)
		} else {
			a.size = max(a.size/2, 1)
		}
	}
	return nil
}

// pageEntry is the version for a dot. A collapsed version stands for several.
type pageEntry struct {
	dot causal.Dot
	Version
}

// leadingRun returns the versions of the first dots, up to the first that the sorted entries lack.
func leadingRun(entries []pageEntry, dots causal.Dots) []Version {
	first, _ := dots.Min()
	i, _ := slices.BinarySearchFunc(entries, first, func(e pageEntry, d causal.Dot) int { return e.dot.Compare(d) })
	run := make([]Version, 0, dots.Count())
	for d := range dots.All() {
		if i == len(entries) || entries[i].dot != d {
			break
		}
		run = append(run, entries[i].Version)
		i++
	}
	return run
}

// read returns the versions with these dots in the order of their dots, as far as they are found. Unlike fetch, it does not
// add to the known versions, all of which each lookup searches.
func (h *History) read(dots causal.Dots) []pageEntry {
	h.DecodePast(dots)
	found := make([]pageEntry, 0, dots.Count())
	var held causal.Dots
	for v := range h.Known() {
		held = held.Union(v.Label.Intersect(dots))
	}
	for d := range held.All() {
		v, _ := h.Lookup(d)
		found = append(found, pageEntry{d, v})
	}
	if rest := dots.Minus(held); !rest.Empty() {
		h.UsedLog = true
		logged := h.Log.Versions(rest)
		for i := range logged {
			v := NewVersion(&logged[i])
			v.Seen = h.WithoutPruned(v.Seen, v.Label)
			found = append(found, pageEntry{v.Dot(), v})
		}
	}
	slices.SortFunc(found, func(a, b pageEntry) int { return a.dot.Compare(b.dot) })
	return found
}

// completePage completes the histories of some versions. That rarely adds anything, which it finds out for all at once.
func (h *History) completePage(page []Version) {
	some, all := page[0].Seen, page[0].Seen
	for _, v := range page[1:] {
		if !all.SubsetOf(v.Seen) {
			all = all.Intersect(v.Seen)
		}
		if some.SubsetOf(v.Seen) {
			some = v.Seen
		} else {
			some = some.Union(v.Seen)
		}
	}
	h.decodePastBeyond(all)
	if _, mayAdd := h.Find(func(v Version) bool { return v.Label.SubsetOf(some) && !v.Seen.SubsetOf(all) }); mayAdd {
		for i := range page {
			page[i].Seen = h.Complete(page[i].Seen)
		}
	}
}

// streamLog is a Log that answers from the recent pages of some streams where it can. A reset looks up the versions just
// before it, and each of those lookups could otherwise take a round trip.
type streamLog struct {
	Log
	actors []*stream
}

// split returns the recent versions with these dots, and the other dots.
func (l streamLog) split(dots causal.Dots) (found []causal.Version, rest causal.Dots) {
	for _, a := range l.actors {
		for _, page := range a.recent {
			if len(page) == 0 {
				continue
			}
			first, last := page[0].Dot(), page[len(page)-1].Dot()
			if first.Actor != last.Actor || last.Counter-first.Counter != uint64(len(page)-1) {
				continue // it has a gap
			}
			held := dots.Intersect(causal.Dots{{Actor: first.Actor, From: first.Counter, To: last.Counter}})
			for d := range held.All() {
				found = append(found, *page[d.Counter-first.Counter].Version)
			}
			dots = dots.Minus(held)
		}
	}
	return found, dots
}

func (l streamLog) Versions(dots causal.Dots) []causal.Version {
	found, rest := l.split(dots)
	switch {
	case len(found) == 0:
		return l.Log.Versions(rest)
	case rest.Empty():
		return found
	}
	return append(found, l.Log.Versions(rest)...)
}

func (l streamLog) Summaries(dots causal.Dots) (summaries []causal.Summary) {
	found, rest := l.split(dots)
	if !rest.Empty() {
		summaries = l.Log.Summaries(rest)
	}
	for i := range found {
		summaries = append(summaries, found[i].Summary())
	}
	return summaries
}
