package fork

import "dynamo/node/model/causal"

// A write without a context, a blind write, says nothing about what its client had seen. It is no change
// from a base, so it is merged without an ancestor. Without an idempotency key, its id is a hash of its
// value, and equal ids are therefore not always retries.

// blindWindow limits the search for an earlier attempt of a write without a context. Only this many
// of each actor's latest dots are searched.
const blindWindow = 256

// FindRecentDuplicate is like findDuplicate, but searches only the window, which may have gaps. Asking all nodes for
// the versions that were superseded before forgottenMs would be in vain, so it leaves those out unless the object has them.
func (h *History) FindRecentDuplicate(id causal.WriteID, seen causal.Dots, forgottenMs uint64) (dot causal.Dot, found bool) {
	window := Latest(seen, blindWindow)
	_ = h.scanPages(window.Minus(h.droppedAmong(window, forgottenMs)), func(s causal.Summary) {
		if s.ID == id {
			dot, found = s.Dot, true
		}
	})
	return dot, found
}

// droppedAmong returns those dots that the object lacks, and that one of its writes from before ms has seen.
func (h *History) droppedAmong(dots causal.Dots, ms uint64) causal.Dots {
	h.DecodePast(dots)
	var superseded, held causal.Dots
	for v := range h.Known() {
		held = held.Union(v.Label)
		// The time of a checkpoint is not that of its creation.
		if v.Kind().IsWrite() && v.TimeMs != 0 && v.TimeMs < ms {
			superseded = superseded.Union(v.Seen)
		}
	}
	return superseded.Minus(held)
}

// FindBlindDuplicate is like findDuplicate, but for a write without a context, whose id is only a
// hash of its value. The same value is a new write after a delete, and directly after another write
// without a context: saving A, B and A again makes three writes.
func (h *History) FindBlindDuplicate(id causal.WriteID, seen causal.Dots) (dot causal.Dot, found bool) {
	if v, ok := h.newestWrite(seen); ok && (v.Deleted || v.Kind() == causal.KindNoContext) {
		return v.Dot(), v.Change().ID == id
	}
	deleted := false
	// Gaps are expected here, since the window may reach further back than the log.
	_ = h.scanPages(Latest(seen, blindWindow), func(s causal.Summary) {
		deleted = deleted || s.Deleted
		if s.ID == id {
			dot, found = s.Dot, true
		}
	})
	return dot, found && !deleted
}

// newestWrite returns the known write in seen with the latest time.
func (h *History) newestWrite(seen causal.Dots) (newest Version, ok bool) {
	for _, head := range h.Heads {
		// A checkpoint follows the writes that were stored with it, which may have gone straight to the log.
		if d := head.Dot(); head.Kind() == causal.KindCheckpoint && d.Counter > 1 {
			d.Counter--
			h.Fetch(causal.DotsOf(d))
		}
	}
	h.DecodePast(seen)
	for v := range h.Known() {
		if v.Kind().IsWrite() && v.Label.SubsetOf(seen) && (!ok || CompareTimes(v, newest) > 0) {
			newest, ok = v, true
		}
	}
	return newest, ok
}

// ApplyBlind is like apply, but for a write without a context.
func (r *Merger) ApplyBlind(s State, w Version) (causal.Value, error) {
	if attempt, found := r.FindBlindDuplicate(w.History.ID, s.Seen); found {
		r.MarkIfAttemptsDiffer(InexactNoContext, attempt, w.Dot())
		return s.Value, nil
	}
	return r.MergeBlind(s, w)
}

// MergeBlind merges without an ancestor, because w has no context, and reports that to readers. The writer
// got no such warning if its coordinator had no value for the key.
func (r *Merger) MergeBlind(s State, w Version) (causal.Value, error) {
	if !s.Value.Deleted {
		r.AddMark(InexactNoContext)
	}
	return r.MergeTwoWay(s, w)
}
