package fork

import "dynamo/node/model/causal"

// writeIndex finds writes by their ids and contexts. If both sides of a fork have many resets, each of those asks for the
// attempts of a few writes, and must not scan the whole other side for that.
type writeIndex struct {
	searched searchedDots
	// latest has the last added write with each context, and byContext its index there.
	latest    []causal.Summary
	byContext map[causal.ContextTag]int
	// shared has the dots of the ids whose context has several writes. Most contexts have only one.
	shared    map[causal.WriteID]causal.Dots
	creations dotList
}

func (x *writeIndex) add(w causal.Summary) {
	if isCreation(w) {
		x.creations.add(w.Dot)
	}
	if x.byContext == nil {
		x.byContext, x.shared = make(map[causal.ContextTag]int), make(map[causal.WriteID]causal.Dots)
	}
	i, found := x.byContext[w.ID.ContextTag()]
	if !found {
		x.byContext[w.ID.ContextTag()] = len(x.latest)
		x.latest = append(x.latest, w)
		return
	}
	for _, s := range [...]causal.Summary{x.latest[i], w} {
		x.shared[s.ID] = x.shared[s.ID].Union(causal.DotsOf(s.Dot))
	}
	x.latest[i] = w
}

// withContextOf returns the last added write that has the context of id.
func (x *writeIndex) withContextOf(id causal.WriteID) (causal.Summary, bool) {
	i, found := x.byContext[id.ContextTag()]
	if !found {
		return causal.Summary{}, false
	}
	return x.latest[i], true
}

// dotsOf returns the dots of the writes with an id.
func (x *writeIndex) dotsOf(id causal.WriteID) causal.Dots {
	if dots, found := x.shared[id]; found {
		return dots
	}
	if w, found := x.withContextOf(id); found && w.ID == id {
		return causal.DotsOf(w.Dot)
	}
	return nil
}

// AttemptsAmong is like findDuplicate, but returns all attempts, and searches each dot only once.
func (h *History) AttemptsAmong(id causal.WriteID, dots causal.Dots, sinceMs func() uint64) (causal.Dots, error) {
	x := &h.index.writes
	err := x.searched.extend(h, dots, sinceMs, x.add)
	if attempts := x.dotsOf(id).Intersect(dots); !attempts.Empty() {
		return attempts, nil
	}
	return nil, err
}

// searchedDots are the dots for which an index is complete.
type searchedDots struct {
	whole causal.Dots
	// old are dots with gaps, which are harmless for searches from the time oldAtMs on; see old.go.
	old     causal.Dots
	oldAtMs uint64
}

// extend calls visit for the writes among dots that have not been searched. See scanRecent for sinceMs.
func (s *searchedDots) extend(h *History, dots causal.Dots, sinceMs func() uint64, visit func(causal.Summary)) error {
	unsearched := dots.Minus(s.whole)
	if !unsearched.Intersect(s.old).Empty() && sinceMs() >= s.oldAtMs {
		unsearched = unsearched.Minus(s.old)
	}
	if unsearched.Empty() {
		return nil
	}
	old, err := h.ScanRecent(unsearched, sinceMs, visit)
	if err != nil {
		return err
	}
	s.whole = s.whole.Union(unsearched.Minus(old))
	if !old.Empty() {
		s.old, s.oldAtMs = s.old.Union(old), max(s.oldAtMs, sinceMs())
	}
	return nil
}
