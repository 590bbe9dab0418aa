package serial

// A reset removes the requests that its client has seen. The key then has the reset's value, and the changes that survive.

import (
	"maps"
	"slices"
)

// reset applies a replacement, or a delete with a context.
func (s *search) reset(m machine, e event) (results []machine) {
	for _, survivors := range s.survivors(m, e) {
		next := machine{live: survivors, losers: m.losers, attributes: m.attributes}
		for _, next.cells = range s.cellsAfter(m, next, e) {
			if e.Kind == Replacement {
				results = append(results, next.withReplacement(m, e))
			} else {
				results = append(results, next.afterDelete(e)...)
			}
		}
	}
	return results
}

// survivors returns each list of requests that can outlast a reset.
func (s *search) survivors(m machine, reset event) [][]event {
	lists := [][]event{nil}
	for _, e := range m.live {
		mayHaveSeen, mayHaveMissed := s.hasSeen(m, reset, e)
		// Of concurrent replacements, the newest wins.
		mayStay := mayHaveMissed && (e.Kind != Replacement || reset.Kind != Replacement)
		var next [][]event
		for _, list := range lists {
			if mayStay {
				next = append(next, append(slices.Clip(list), e))
			}
			if !mayStay || (mayHaveSeen && !s.isInResult(e)) {
				next = append(next, list)
			}
		}
		lists = next
	}
	return lists
}

// hasSeen tells from the document that the client of a reset has read whether that read had another request.
func (s *search) hasSeen(m machine, reset, e event) (mayHaveSeen, mayHaveMissed bool) {
	if e.isShownBy(reset.Base) {
		return true, false
	}
	if !e.wasSentBefore(reset.ReadAt) {
		return false, true
	}
	isMissing, read := e.hasMark(), reset.Base.fields()
	for f, value := range s.overwrites[e.Number] {
		if value != 0 && value == read[f] && s.isOnlySetter(e, f, reset) {
			return true, false
		}
		isMissing = isMissing || (value != read[f] && m.cells[f].setter == e.Number)
	}
	return !isMissing || s.mayHaveLostValue(reset), true
}

// isOnlySetter reports whether the read of a reset can have a field's value only from e.
func (s *search) isOnlySetter(e event, f field, reset event) bool {
	return !slices.ContainsFunc(s.requests, func(r *Request) bool {
		return r != e.Request && s.overwrites[r.Number][f] == s.overwrites[e.Number][f] && r.wasSentBefore(reset.ReadAt)
	})
}

// mayHaveLostValue reports whether a read can have had a request without showing it, although that is in effect on one
// machine. The reader's side of a network partition may have missed the renewal of a deadline, or the first attempt of a
// request that removes others.
func (s *search) mayHaveLostValue(reset event) bool {
	return slices.ContainsFunc(s.events, func(e event) bool {
		hasExpired := !e.deadline().isZero() && e.deadline().from.Before(reset.ReadAt)
		removesUnseen := e.Kind == DeleteAll || e.Kind == Replacement
		return hasExpired || (removesUnseen && e.mayBeStoredTwice() && e.wasSentBefore(reset.ReadAt))
	})
}

// cellsAfter returns the cells that a reset can leave of those of m, if the requests of rest survive it.
func (s *search) cellsAfter(m, rest machine, reset event) []map[field]cell {
	all := reset.Value.fields()
	for f := range m.cells {
		all[f] += 0
	}
	results := []map[field]cell{{}}
	for f := range all {
		var next []map[field]cell
		for _, c := range s.cellAfter(m, rest, reset, f) {
			for _, cells := range results {
				if c != (cell{}) {
					cells = maps.Clone(cells)
					cells[f] = c
				}
				next = append(next, cells)
			}
		}
		results = next
	}
	return results
}

// cellAfter returns what a reset can leave of one field. The contract describes a reset both as the change from the
// requests that it removes to its own value, and as that value plus the surviving changes. Where these differ, either will do.
func (s *search) cellAfter(m, rest machine, reset event, f field) []cell {
	old, own, read := m.cells[f], cell{}, reset.Base.fields()[f]
	if value := reset.Value.fields()[f]; value != 0 {
		own = cell{value, reset.Number}
	}
	if !rest.isLive(old.setter) {
		// A value that was overwritten stays so. The choices are that of a replacement which beats this delete, and one that
		// a survivor has set too.
		choices := []cell{own}
		for _, e := range rest.live {
			value, isSet := s.overwrites[e.Number][f]
			if isSet && value != own.value && (e.Kind == Replacement || (value == old.value && (own.value == 0 || own.value == read))) {
				choices = append(choices, cell{value, e.Number})
			}
		}
		return choices
	}

	// A survivor has set the field. If the reset removes other requests than it has read, its change is unknown.
	isReadInEffect := !slices.ContainsFunc(s.requests, func(r *Request) bool { return r.isShownBy(reset.Base) && !m.isLive(r.Number) })
	removesUnread := slices.ContainsFunc(m.live, func(e event) bool { return !rest.isLive(e.Number) && e.hasMark() && !e.isShownBy(reset.Base) })
	switch {
	case reset.Kind == Delete && old.value != read && isReadInEffect && !removesUnread:
		return []cell{old}
	case !isReadInEffect || removesUnread:
	case own.value == read:
		return []cell{old}
	case own.value != 0:
		return []cell{own} // The later change wins.
	}
	return []cell{old, own}
}

// withReplacement adds a replacement to the survivors of before.
func (m machine) withReplacement(before machine, e event) machine {
	for _, earlier := range before.live {
		if earlier.Kind == Replacement && !earlier.isShownBy(e.Base) {
			m.losers = append(slices.Clip(m.losers), earlier)
		}
	}
	m.live, m.attributes = append(slices.Clip(m.live), e), m.attributes.set(e)
	return m
}

// afterDelete returns what the survivors of a delete can become. They keep the key's attributes, or have those that they
// have set themselves. A replacement that has lost, and that no reset has seen, may beat the delete.
func (m machine) afterDelete(e event) (results []machine) {
	candidates := []machine{m}
	for i, loser := range m.losers {
		if !loser.isShownBy(e.Base) && !slices.ContainsFunc(m.live, func(e event) bool { return e.Kind == Replacement }) {
			candidates = append(candidates, m.withLoser(i))
		}
	}
	for _, c := range candidates {
		if len(c.live) > 0 {
			results = append(results, c)
		}
		c.attributes = attributes{}
		for _, survivor := range c.live {
			c.attributes = c.attributes.set(survivor)
		}
		results = append(results, c)
	}
	return results
}

func (m machine) withLoser(i int) machine {
	loser := m.losers[i]
	m.live, m.losers, m.cells = slices.Concat([]event{loser}, m.live), slices.Concat(m.losers[:i], m.losers[i+1:]), maps.Clone(m.cells)
	for f, value := range loser.Value.fields() {
		if m.cells[f] == (cell{}) {
			m.cells[f] = cell{value, loser.Number}
		}
	}
	return m
}
