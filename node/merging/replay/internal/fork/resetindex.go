package fork

import (
	"slices"

	"dynamo/node/model/causal"
)

// resetIndex caches where the resets of a key are, so that a replay searches each dot only once.
type resetIndex struct {
	// searched are the dots for which the lists of dots are complete.
	searched searchedDots
	// resets are the dots of all resets except the detached ones. detached are those of the detached ones that have
	// the flag [causal.Reset].
	resets   dotList
	detached causal.Dots
	// clears are the resets that have the flags [causal.DeletesAll] and [causal.AsRequest]. They are not among resets.
	clears dotList
	// settingDeadline and settingMetadata are the other writes that set these attributes.
	settingDeadline, settingMetadata dotList
	// outlines has the resets that have been read, without their values and bases.
	outlines map[causal.Dot]Version
	// writes serves the searches and replays that resets need.
	writes writeIndex
}

// ResetsOutside returns resets in seen that the history other lacks, without their values and bases. It leaves out
// those of KindDetached, because their clients had not seen all changes in their histories. It may also leave out:
//
//   - those that one of the results has seen, so that its cost does not grow with the number of earlier resets;
//   - those that are older than all of other, since they have removed none of it.
func (h *History) ResetsOutside(seen, other causal.Dots) ([]Version, error) {
	return h.findResets(seen, other, &h.index.resets, &h.index.clears)
}

// ResetsOfReadsOutside is like resetsOutside, but only for the resets that remove what their clients have read.
func (h *History) ResetsOfReadsOutside(seen, other causal.Dots) ([]Version, error) {
	return h.findResets(seen, other, &h.index.resets)
}

func (h *History) findResets(seen, other causal.Dots, lists ...*dotList) ([]Version, error) {
	dots := seen.Minus(other)
	if err := h.indexResets(dots, h.StartOf(other)); err != nil {
		return nil, err
	}
	var resets []Version
	for rest, size := dots, 1; ; size = min(2*size, MaxPageVersions) {
		var page causal.Dots
		for _, list := range lists {
			page = page.Union(list.last(rest, size))
		}
		if page.Empty() {
			return resets, nil
		}
		if err := h.readResets(page); err != nil {
			return nil, err
		}
		for d := range page.All() {
			v := h.index.outlines[d]
			resets = append(resets, v)
			rest = rest.Minus(v.Seen)
		}
		rest = rest.Minus(page)
	}
}

// HasDetachedReset reports whether resetsOutside has left out a reset among dots because it is detached.
func (h *History) HasDetachedReset(dots causal.Dots) bool {
	return !h.index.detached.Intersect(dots).Empty()
}

// indexResets adds the resets among dots to the index. See scanRecent for sinceMs.
func (h *History) indexResets(dots causal.Dots, sinceMs func() uint64) error {
	var resets, clears, detached, settingDeadline, settingMetadata []causal.Dot
	err := h.index.searched.extend(h, dots, sinceMs, func(s causal.Summary) {
		if !s.Flags.Has(causal.KeepsDeadline) && !IsReset(s) {
			settingDeadline = append(settingDeadline, s.Dot)
		}
		if !s.Flags.Has(causal.KeepsMetadata) && !IsReset(s) {
			settingMetadata = append(settingMetadata, s.Dot)
		}
		switch {
		case !IsReset(s) || s.Kind == causal.KindNoContext:
		case DeletesAll(s) && s.Flags.Has(causal.AsRequest):
			clears = append(clears, s.Dot)
		case s.Kind != causal.KindDetached:
			resets = append(resets, s.Dot)
		case s.Flags.Has(causal.Reset):
			detached = append(detached, s.Dot)
		}
	})
	if err != nil {
		return err
	}
	h.index.resets.addAll(resets)
	h.index.clears.addAll(clears)
	h.index.settingDeadline.addAll(settingDeadline)
	h.index.settingMetadata.addAll(settingMetadata)
	h.index.detached = h.index.detached.Union(causal.DotsOf(detached...))
	return nil
}

// LastSetters returns each actor's last n changes among dots that set the deadline, and those that set the metadata. A search
// for resets must have covered the dots.
func (h *History) LastSetters(dots causal.Dots, n int) causal.Dots {
	return h.index.settingDeadline.last(dots, n).Union(h.index.settingMetadata.last(dots, n))
}

// readResets adds the resets with these dots to h.index.outlines.
func (h *History) readResets(dots causal.Dots) error {
	unread := slices.DeleteFunc(slices.Collect(dots.All()), func(d causal.Dot) bool { return h.index.outlines[d].Version != nil })
	if len(unread) == 0 {
		return nil
	}
	defer h.Release(len(h.Added))
	versions, err := h.Versions(causal.DotsOf(unread...))
	if err != nil {
		return err
	}
	if h.index.outlines == nil {
		h.index.outlines = make(map[causal.Dot]Version)
	}
	for i, v := range versions {
		outline := v.Outline()
		outline.Deleted = v.Deleted && !v.Expired // an expiry marker stands for a value
		h.index.outlines[unread[i]] = Version{&outline, v.Seen}
	}
	return nil
}

// LastOfEachActor returns the last n dots of each actor.
func LastOfEachActor(dots causal.Dots, n uint64) (out causal.Dots) {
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
