package serial

// The requests run in the order of their times. A client knows only that the time of an attempt lies between its request
// and its response, so the search tries each order that fits these periods. A request that no response has acknowledged
// may also never run.

import (
	"fmt"
	"slices"
	"time"
)

const (
	// resolution is the precision of the store's times.
	resolution = time.Millisecond
	// forever is the length of a period without a known end.
	forever = 1000 * time.Hour
)

// search looks for an order of the requests that gives the result of a read.
type search struct {
	requests []*Request
	got      Result
	isQuiet  bool
	// events has an entry for each attempt at which a request can count.
	events []event
	// overwrites has the result of that method for each request, by its number.
	overwrites map[int]fields
	// accepts decides on the machine at the end of an order.
	accepts func(machine) bool
	visited map[string]bool
}

// position is a machine, the requests that have led to it, and the earliest time at which the next can run.
type position struct {
	machine
	done []int
	now  time.Time
}

func newSearch(requests []*Request, got Result, isQuiet bool) *search {
	s := &search{requests: requests, got: got, isQuiet: isQuiet, overwrites: map[int]fields{}}
	s.accepts = s.equalsResult
	for _, r := range requests {
		s.overwrites[r.Number] = r.overwrites()
		for _, a := range r.attempts {
			if a.mayBeStored() && !s.followsSeenAttempt(r, a) {
				s.events = append(s.events, event{r, period{a.Sent.Add(-resolution), r.endOf(a).Add(resolution)}})
			}
		}
	}
	slices.SortStableFunc(s.events, func(a, b event) int { return a.at.from.Compare(b.at.from) })
	return s
}

// followsSeenAttempt reports whether another write has seen the request before a was sent. A request counts at its first
// attempt, and yields to a later one only if nothing but retries builds on the first.
func (s *search) followsSeenAttempt(r *Request, a Attempt) bool {
	return slices.ContainsFunc(s.requests, func(other *Request) bool {
		isOriginal := other.isAcknowledged() && !other.mayBeStoredTwice()
		return isOriginal && r.isShownBy(other.Base) && !other.ReadAt.IsZero() && other.ReadAt.Before(a.Sent)
	})
}

// endOf returns the latest time at which an attempt can count. A node may still store one whose outcome is unknown, but it
// is then a retry of any that has succeeded.
func (r *Request) endOf(a Attempt) time.Time {
	end := a.Answered
	if a.Outcome == Unknown {
		i := slices.IndexFunc(r.attempts, Attempt.isSuccess)
		if i < 0 {
			return a.Sent.Add(forever)
		}
		end = later(end, r.attempts[i].Answered)
	}
	if end.IsZero() {
		return a.Sent.Add(forever)
	}
	return end
}

func (s *search) run() bool {
	s.visited = map[string]bool{}
	return s.explains(position{})
}

// example describes the result of the earliest order. It spoils the search.
func (s *search) example() string {
	text := "no order of these requests"
	s.got.Document = Document{}
	s.accepts = func(m machine) bool {
		text = m.String()
		return true
	}
	s.run()
	return text
}

// explains reports whether the remaining requests can lead from p to the result.
func (s *search) explains(p position) bool {
	id := fmt.Sprint(p.done, p.now.UnixNano(), p.fingerprint())
	if s.visited[id] || s.hasLostResult(p) {
		return false
	}
	s.visited[id] = true
	limit, isComplete := s.limit(p)
	if isComplete && slices.ContainsFunc(p.advance(period{s.got.Sent.Add(-resolution), s.got.Answered.Add(resolution)}), s.acceptsPosition) {
		return true
	}
	for _, e := range s.events {
		if e.at.from.After(limit) || e.at.to.Before(p.now) || slices.Contains(p.done, e.Number) || s.waits(p, e) {
			continue
		}
		done := append(slices.Clone(p.done), e.Number)
		slices.Sort(done)
		for _, q := range p.advance(e.at) {
			for _, m := range s.apply(q.machine, e) {
				if !q.now.After(limit) && s.explains(position{m, done, q.now}) {
					return true
				}
			}
		}
	}
	return false
}

func (s *search) acceptsPosition(p position) bool { return s.accepts(p.machine) }

// limit returns the latest time at which the next request can run, so that each acknowledged one still can.
func (s *search) limit(p position) (limit time.Time, isComplete bool) {
	limit, isComplete = s.got.Answered, true
	for _, r := range s.requests {
		if !r.isAcknowledged() || slices.Contains(p.done, r.Number) {
			continue
		}
		var end time.Time
		for _, e := range s.events {
			if e.Request == r {
				end = later(end, e.at.to)
			}
		}
		isComplete = false
		if end.Before(limit) {
			limit = end
		}
	}
	return limit, isComplete
}

// waits reports whether the client of a request has seen another one that has yet to run.
func (s *search) waits(p position, e event) bool {
	return slices.ContainsFunc(s.requests, func(r *Request) bool { return r.isShownBy(e.Base) && !slices.Contains(p.done, r.Number) })
}

// advance returns the positions at some moment of a period. A deadline that passes removes all that is before it.
func (p position) advance(at period) (results []position) {
	p.now = later(p.now, at.from)
	if p.deadline.isZero() || !p.deadline.to.Before(p.now) {
		results = append(results, p)
	}
	if !p.deadline.isZero() && !p.deadline.from.After(at.to) {
		results = append(results, position{machine{hasExpired: true}, p.done, later(p.now, p.deadline.from)})
	}
	return results
}

// isInResult reports whether the result shows a request that only a retry can bring back once it is removed.
func (s *search) isInResult(e event) bool { return e.Kind != Replacement && s.got.Marks[e.Number] > 0 }

func (s *search) hasLostResult(p position) bool {
	mayReturn := func(lost event) bool {
		return slices.ContainsFunc(s.requests, func(r *Request) bool {
			return r.mayStoreWholeValue() && r.Value.Marks[lost.Number] > 0 && !slices.Contains(p.done, r.Number)
		})
	}
	return slices.ContainsFunc(s.events, func(e event) bool {
		return s.isInResult(e) && slices.Contains(p.done, e.Number) && !p.isLive(e.Number) && !mayReturn(e)
	})
}

func (s *search) equalsResult(m machine) bool {
	got, want := s.got.Clone(), m.document()
	if slices.ContainsFunc(s.requests, func(r *Request) bool { return r.IsUnordered }) {
		got.Note, got.Status = want.Note, want.Status
		got.Items, want.Items = slices.DeleteFunc(got.Items, s.isAddedTwice), slices.DeleteFunc(want.Items, s.isAddedTwice)
	}
	hasDeadline := m.deadline.includesSecond(s.got.Deadline) || (m.deadline.isZero() && s.got.Deadline.IsZero())
	return got.String() == want.String() && (want.isEmpty() || (hasDeadline && m.meta == s.got.Meta))
}

func (s *search) isAddedTwice(item int) bool {
	additions := 0
	for _, set := range s.overwrites {
		additions += set[field{itemField, item}]
	}
	return additions > 1
}
