package oracle

// An ordered key is a shared key whose users call only the methods of the clients, while the cluster is healthy. Each
// read of it must be the state of one machine that has run the calls in some order which respects real time. The state
// is the value, the deadline and the metadata together. The passing of a deadline is one more step of that order.
//
// The exceptions are in the two functions at the end of this file. The manual lists the same ones.

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"
)

// shortDeadline is the deadline attribute of a value that expires during the run.
const shortDeadline = -1

// interval is a period of the run.
type interval struct{ from, to time.Duration }

// unfinished is the end of a call that is still running.
const unfinished = time.Duration(math.MaxInt64 / 2)

func (i interval) overlaps(j interval) bool { return i.from <= j.to && j.from <= i.to }

func (i interval) widened(margin time.Duration) interval {
	return interval{i.from - margin, i.to + margin}
}

// step is a call, or the passing of its deadline. It takes effect at some moment of its interval.
type step struct {
	*call
	isExpiry bool
	interval
}

// machine is the state of a key on one machine. The zero value means that the key has no value.
type machine struct {
	// start is the call that has created or replaced the value, and additions has a bit for each step since.
	start     *call
	additions uint64
	// setters has, for each attribute, the call that has given it, or nil.
	setters [attributeCount]*call
}

// position is a state, with a bit for each step that has led to it.
type position struct {
	machine
	done uint64
}

// orderSearch looks for an order of the steps that explains a read.
type orderSearch struct {
	steps []step
	read  observation
	// roundTrip is the longest time that a request has taken. It bounds the delay of a replica, and the time by which
	// nodes disagree about a deadline.
	roundTrip time.Duration
	visited   map[position]bool
}

// checkOrder returns an error if no order of the calls explains a read. isExcused means that an exception applies.
func (l *sharedLedger) checkOrder(o observation) (isExcused bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := newOrderSearch(l.calls, o)
	switch {
	case s.explains(position{}):
		return false, nil
	case s.hasRaceAtDeadline():
		return true, nil
	}
	return false, errors.New("no order of the calls in real time explains it")
}

func newOrderSearch(calls []*call, o observation) *orderSearch {
	s := &orderSearch{read: o, roundTrip: o.during.to - o.during.from, visited: map[position]bool{}}
	for _, c := range calls {
		if c.write.to != unfinished {
			s.roundTrip = max(s.roundTrip, c.write.to-c.write.from)
		}
	}
	for _, c := range calls {
		if c.outcome == refused {
			continue
		}
		s.steps = append(s.steps, step{call: c, interval: c.span()})
		if c.ttl > 0 {
			deadline := interval{c.write.from + c.ttl, c.write.to + c.ttl}
			s.steps = append(s.steps, step{c, true, deadline.widened(s.roundTrip / 2)})
		}
	}
	return s
}

// explains reports whether the read can follow p, after any further steps.
func (s *orderSearch) explains(p position) bool {
	if s.visited[p] {
		return false
	}
	s.visited[p] = true
	// Nothing can come next that begins after the read or a remaining step has ended.
	limit := s.read.during.to
	for i, next := range s.steps {
		if p.done&(1<<i) == 0 {
			limit = min(limit, next.to)
		}
	}
	if s.read.during.from <= limit && s.shows(p.machine) {
		return true
	}
	for i, next := range s.steps {
		precedesItsCall := next.isExpiry && p.done&(1<<(i-1)) == 0
		if p.done&(1<<i) != 0 || next.from > limit || precedesItsCall {
			continue
		}
		for _, m := range s.apply(p.machine, i) {
			if s.explains(position{m, p.done | 1<<i}) {
				return true
			}
		}
	}
	return false
}

// apply returns the states that can result from step i. Only mayPrevail makes them more than one.
func (s *orderSearch) apply(m machine, i int) []machine {
	next := s.steps[i]
	switch {
	case next.isExpiry && m.setters[deadlineAttribute] != next.call:
		return []machine{m}
	case next.isExpiry, next.kind == deletion:
		return []machine{{}}
	case next.kind == replacement:
		return []machine{{start: next.call, setters: [attributeCount]*call{next.call, next.call}}}
	case m.start == nil:
		m.start = next.call
	default:
		m.additions |= 1 << i
	}
	results := []machine{m}
	for attribute, given := range next.gives {
		if given == 0 {
			continue
		}
		unchanged := slices.Clone(results)
		for j := range results {
			results[j].setters[attribute] = next.call
		}
		if earlier := m.setters[attribute]; earlier != nil && s.mayPrevail(earlier, next.call, earlier == m.start) {
			results = append(results, unchanged...)
		}
	}
	return results
}

// shows reports whether the read has returned the state m.
func (s *orderSearch) shows(m machine) bool {
	entries := map[int]int{}
	if m.start != nil {
		entries[m.start.number] = 1
		if m.start.isUpdate {
			entries[initialEntry] = initialAmount
		}
	}
	for i, added := range s.steps {
		if m.additions&(1<<i) != 0 {
			entries[added.number] = 1
		}
	}
	var given attributes
	for attribute, setter := range m.setters {
		if setter != nil {
			given[attribute] = setter.gives[attribute]
		}
	}
	return given == s.read.attributes && maps.Equal(entries, s.read.entries)
}

// mayPrevail reports whether an attribute of one call may stay although a later one has set it too. Of concurrent
// writes, the store takes the latest deadline and the newest metadata. That need not fit one order if a write sets both,
// or if the value shows that the earlier call has started it.
func (s *orderSearch) mayPrevail(earlier, later *call, startsValue bool) bool {
	if startsValue {
		return earlier.write.widened(s.roundTrip).overlaps(later.write)
	}
	setsBoth := func(c *call) bool { return !slices.Contains(c.gives[:], 0) }
	return (setsBoth(earlier) || setsBoth(later)) && earlier.span().overlaps(later.span())
}

// hasRaceAtDeadline reports whether two writes were on their way when a deadline passed. One may have changed the old
// value, while the other has started a new one.
func (s *orderSearch) hasRaceAtDeadline() bool {
	return slices.ContainsFunc(s.steps, func(expiry step) bool {
		writes := 0
		for _, w := range s.steps {
			if !w.isExpiry && w.write.overlaps(expiry.interval) {
				writes++
			}
		}
		return expiry.isExpiry && writes > 1
	})
}
