package serial

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// state is the key after some writes. It has the value of one reset, plus the changes that no reset has seen.
type state struct {
	// start is that reset, or nil.
	start *Write
	// startTime is the time of its first attempt.
	startTime time.Time
	changes   []*Write
	// note is kept apart, because a change that is overwritten does not return with the removal of the later one.
	note int
	// applied has all writes so far.
	applied []*Write
	// undecided has the parts that depend on the order, and have not changed since the last write with IsUnordered.
	undecided struct {
		note  bool
		items map[int]bool
	}
}

// with returns the state after one more attempt. A write counts at its first.
func (m state) with(a attempt) state {
	w := a.Write
	if slices.Contains(m.applied, w) {
		return m.withUndecided(w)
	}
	m.applied = append(slices.Clone(m.applied), w)
	m.changes = slices.Clone(m.changes)
	if w.Kind == Change {
		m.changes = append(m.changes, w)
	} else {
		m.changes = slices.DeleteFunc(m.changes, w.hasSeen)
		if m.isOverruledBy(a) {
			m.start, m.startTime = w, a.time
		}
	}

	switch onlyRemoves := w.Kind == Delete || (w.Kind == Replacement && m.start != w); {
	case onlyRemoves && m.note == w.Base.Note:
		m.note = m.start.Value.Note
	case !onlyRemoves && w.setsNote():
		m.note, m.undecided.note = w.Number, false
	}
	m.undecided.items = maps.Clone(m.undecided.items)
	for _, item := range slices.Concat(w.added(), w.removed()) {
		delete(m.undecided.items, item)
	}
	return m.withUndecided(w)
}

// isOverruledBy reports whether a reset takes the place of start. Of concurrent resets, a value beats a delete, and then
// the newest wins. That need not be the last in order, because an actor can store a write after newer ones.
func (m state) isOverruledBy(reset attempt) bool {
	if m.start == nil || reset.hasSeen(m.start) {
		return true
	}
	return reset.Kind == Replacement && (m.start.Kind == Delete || !reset.time.Before(m.startTime))
}

// withSurvivingNote brings back the last note that no reset has seen, although it was overwritten.
func (m state) withSurvivingNote() state {
	for _, w := range m.changes {
		if w.setsNote() {
			m.note = w.Number
		}
	}
	return m
}

// withUndecided gives up the order of all writes so far, if w may have been merged without it.
func (m state) withUndecided(w *Write) state {
	if !w.IsUnordered {
		return m
	}
	m.undecided.note, m.undecided.items = true, map[int]bool{}
	wasAdded := map[int]bool{}
	for _, earlier := range m.applied {
		for _, item := range earlier.added() {
			m.undecided.items[item], wasAdded[item] = wasAdded[item], true
		}
	}
	return m
}

func (m state) document() (d Document) {
	if m.start != nil {
		d = m.start.Value.Clone()
	}
	if d.Marks == nil {
		d.Marks = map[int]int{}
	}
	for _, w := range m.changes {
		d.Count += w.Value.Count - w.Base.Count
		d.Items = append(without(d.Items, slices.Concat(w.added(), w.removed())), w.added()...)
		if w.Value.Marks[w.Number] > 0 {
			d.Marks[w.Number]++
		}
	}
	d.Note = m.note
	return d
}

// fingerprint is equal for states that any further writes make the same of.
func (m state) fingerprint() string {
	var applied []int
	for _, w := range m.applied {
		applied = append(applied, w.Number)
	}
	slices.Sort(applied)
	return fmt.Sprint(m.document(), m.withSurvivingNote().note, m.undecided, applied)
}

func (w *Write) added() []int { return without(w.Value.Items, w.Base.Items) }

func (w *Write) removed() []int { return without(w.Base.Items, w.Value.Items) }

func without(items, others []int) []int {
	return slices.DeleteFunc(slices.Clone(items), func(item int) bool { return slices.Contains(others, item) })
}
