package replay

import "dynamo/node/model/causal"

// writeIndex finds writes by their ids. If both sides of a fork have many resets, each of those asks for the attempts of
// a few writes, and must not scan the whole other side for that.
type writeIndex struct {
	// searched are the dots for which the other fields are complete.
	searched  causal.Dots
	dotsOf    map[causal.WriteID]causal.Dots
	creations dotList
}

func (x *writeIndex) add(w causal.Summary) {
	if x.dotsOf == nil {
		x.dotsOf = make(map[causal.WriteID]causal.Dots)
	}
	x.dotsOf[w.ID] = x.dotsOf[w.ID].Union(causal.DotsOf(w.Dot))
	if w.Flags.Has(causal.Creates) {
		x.creations.add(w.Dot)
	}
}

// scan calls visit for the writes among dots that x lacks. visit must add them to x. See scanRecent for sinceMs.
func (x *writeIndex) scan(h *history, dots causal.Dots, sinceMs func() uint64, visit func(causal.Summary)) error {
	unsearched := dots.Minus(x.searched)
	old, err := h.scanRecent(unsearched, sinceMs, visit)
	if err == nil {
		x.searched = x.searched.Union(unsearched.Minus(old)) // gaps are harmless only at this time
	}
	return err
}

// hasAttempt is like findDuplicate, but searches each dot only once.
func (h *history) hasAttempt(id causal.WriteID, dots causal.Dots, sinceMs func() uint64) (bool, error) {
	x := &h.index.writes
	err := x.scan(h, dots, sinceMs, x.add)
	if !x.dotsOf[id].Intersect(dots).Empty() {
		return true, nil
	}
	return false, err
}
