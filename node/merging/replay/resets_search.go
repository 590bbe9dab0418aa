package replay

import (
	"slices"

	"dynamo/node/model/causal"
)

// resetIndex caches where the resets of a key are, so that a replay searches each dot only once.
type resetIndex struct {
	// searched are the dots for which the next two fields are complete.
	searched searchedDots
	// resets are the dots of all resets except the detached ones. detached are those of the detached ones that have
	// the flag [causal.Reset].
	resets   dotList
	detached causal.Dots
	// outlines has the resets that have been read, without their values and bases.
	outlines map[causal.Dot]version
	// writes serves the searches and replays that resets need.
	writes writeIndex
}

// resetsOutside returns resets in seen that the history other lacks, without their values and bases. It leaves out
// those of KindDetached, because their clients had not seen all changes in their histories. It may also leave out:
//
//   - those that one of the results has seen, so that its cost does not grow with the number of earlier resets;
//   - those that are older than all of other, since they have removed none of it.
func (h *history) resetsOutside(seen, other causal.Dots) ([]version, error) {
	dots := seen.Minus(other)
	if err := h.indexResets(dots, h.startOf(other)); err != nil {
		return nil, err
	}
	var resets []version
	for rest, size := dots, 1; ; size = min(2*size, maxPageVersions) {
		page := h.index.resets.last(rest, size)
		if page.Empty() {
			return resets, nil
		}
		if err := h.readResets(page); err != nil {
			return nil, err
		}
		for d := range page.All() {
			v := h.index.outlines[d]
			resets = append(resets, v)
			rest = rest.Minus(v.seen)
		}
		rest = rest.Minus(page)
	}
}

// hasDetachedReset reports whether resetsOutside has left out a reset among dots because it is detached.
func (h *history) hasDetachedReset(dots causal.Dots) bool {
	return !h.index.detached.Intersect(dots).Empty()
}

// indexResets adds the resets among dots to the index. See scanRecent for sinceMs.
func (h *history) indexResets(dots causal.Dots, sinceMs func() uint64) error {
	var resets, detached []causal.Dot
	err := h.index.searched.extend(h, dots, sinceMs, func(s causal.Summary) {
		switch {
		case !isReset(s) || s.Kind == causal.KindNoContext:
		case s.Kind != causal.KindDetached:
			resets = append(resets, s.Dot)
		case s.Flags.Has(causal.Reset):
			detached = append(detached, s.Dot)
		}
	})
	if err != nil {
		return err
	}
	for d := range causal.DotsOf(resets...).All() {
		h.index.resets.add(d)
	}
	h.index.detached = h.index.detached.Union(causal.DotsOf(detached...))
	return nil
}

// readResets adds the resets with these dots to h.index.outlines.
func (h *history) readResets(dots causal.Dots) error {
	unread := slices.DeleteFunc(slices.Collect(dots.All()), func(d causal.Dot) bool { return h.index.outlines[d].Version != nil })
	if len(unread) == 0 {
		return nil
	}
	defer h.release(len(h.added))
	versions, err := h.versions(causal.DotsOf(unread...))
	if err != nil {
		return err
	}
	if h.index.outlines == nil {
		h.index.outlines = make(map[causal.Dot]version)
	}
	for i, v := range versions {
		outline := v.Outline()
		outline.Deleted = v.Deleted && !v.Expired // an expiry marker stands for a value
		h.index.outlines[unread[i]] = version{&outline, v.seen}
	}
	return nil
}

// lastOfEachActor returns the last n dots of each actor.
func lastOfEachActor(dots causal.Dots, n uint64) (out causal.Dots) {
	var left uint64
	for i, r := range slices.Backward(dots) {
		if i == len(dots)-1 || r.Actor != dots[i+1].Actor {
			left = n
		}
		if left > 0 {
			count := min(r.To-r.From+1, left)
			r.From = r.To - count + 1
			out = append(out, r)
			left -= count
		}
	}
	slices.Reverse(out)
	return out
}
