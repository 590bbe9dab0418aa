package replay

import (
	"cmp"
	"slices"

	"dynamo/node/model/causal"
)

// streams yields a set of versions in time order; see timeorder.go. It holds one page of each actor's versions.
type streams struct {
	r      *Replayer
	actors []stream
}

// stream has the remaining versions of one actor.
type stream struct {
	page   []version
	unread causal.Dots
	// size is the length of the next page.
	size uint64
}

func newStreams(r *Replayer, dots causal.Dots) *streams {
	s := &streams{r: r}
	for i, d := range dots {
		if i == 0 || d.Actor != dots[i-1].Actor {
			s.actors = append(s.actors, stream{size: 1})
		}
		last := &s.actors[len(s.actors)-1]
		last.unread = append(last.unread, d)
	}
	return s
}

// next returns the earliest version that has seen none of the others in todo, the dots that next has not returned yet.
func (s *streams) next(todo causal.Dots) (version, error) {
	if err := s.fill(); err != nil {
		return version{}, err
	}
	slices.SortFunc(s.actors, func(a, b stream) int { return timeOrder(a.page[0], b.page[0]) })
	for i := range s.actors {
		a := &s.actors[i]
		if v := a.page[0]; v.seen.Intersect(todo).SubsetOf(v.Label) {
			a.page = a.page[1:]
			return v, nil
		}
	}
	return version{}, errMissing
}

// fill reads the next page of each actor that has used up its last one, with one request.
func (s *streams) fill() error {
	s.actors = slices.DeleteFunc(s.actors, func(a stream) bool { return len(a.page) == 0 && a.unread.Empty() })
	var wanted causal.Dots
	for _, a := range s.actors {
		if len(a.page) == 0 {
			wanted = wanted.Union(earliest(a.unread, a.size))
		}
	}
	if wanted.Empty() {
		return nil
	}
	found := s.r.read(wanted)
	for i := range s.actors {
		a := &s.actors[i]
		if len(a.page) > 0 {
			continue
		}
		// A log returns only a part of a page whose values are too large.
		dots := earliest(a.unread, a.size)
		for d := range dots.All() {
			v, ok := found[d]
			if !ok {
				break
			}
			a.page = append(a.page, v)
		}
		if len(a.page) == 0 {
			if a.size == 1 {
				return errMissing
			}
			a.size = 1
			return s.fill()
		}
		a.unread = a.unread.Minus(earliest(dots, uint64(len(a.page))))
		if valueBytes(a.page) < smallPageBytes {
			a.size = min(2*a.size, maxPageVersions)
		} else {
			a.size = max(a.size/2, 1)
		}
	}
	return nil
}

// read returns the versions with these dots, as far as they are found. Unlike fetch, it does not add to the known versions,
// all of which each lookup searches.
func (h *history) read(dots causal.Dots) map[causal.Dot]version {
	h.decodePast(dots)
	found := make(map[causal.Dot]version)
	var held causal.Dots
	for v := range h.known() {
		held = held.Union(v.Label.Intersect(dots))
	}
	for d := range held.All() {
		found[d], _ = h.lookup(d)
	}
	if rest := dots.Minus(held); !rest.Empty() {
		h.usedLog = true
		logged := h.log.Versions(rest)
		for i := range logged {
			v := newVersion(&logged[i])
			v.seen = h.withoutPruned(v.seen, v.Label)
			found[v.Dot()] = v
		}
	}
	for d, v := range found {
		v.seen = h.complete(v.seen)
		found[d] = v
	}
	return found
}

// timeOrder orders the versions of different actors that have not seen each other. A version that is no write changes
// nothing, and comes first so that it holds up none of its actor's writes. A draft is stored after all other versions.
func timeOrder(a, b version) int {
	rank := func(v version) int {
		switch {
		case !v.kind().IsWrite():
			return 0
		case v.isDraft():
			return 2
		}
		return 1
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), compareTimes(a, b))
}

func (v version) isDraft() bool { return v.Dot().Actor.IsZero() }
