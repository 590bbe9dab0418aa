package serial

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// period is the time in which a moment lies that the clients do not know exactly.
type period struct{ from, to time.Time }

func (p period) isZero() bool { return p.from.IsZero() }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// includesSecond reports whether the moment can be one that a response shows as t.
func (p period) includesSecond(t time.Time) bool {
	return !t.After(p.to) && t.Add(time.Second).After(p.from)
}

// event is a request, and the period in which the machine runs it.
type event struct {
	*Request
	at period
}

// deadline returns the zero period unless the request has a TTL.
func (e event) deadline() period {
	if e.TTL == nil || *e.TTL == 0 {
		return period{}
	}
	return period{e.at.from.Add(*e.TTL), e.at.to.Add(*e.TTL)}
}

// cell is the value of a field, and the number of the request that has set it.
type cell struct{ value, setter int }

type attributes struct {
	// deadline is zero if there is none.
	deadline period
	meta     string
}

// set returns the attributes after a request, which overwrites those that it sets.
func (a attributes) set(e event) attributes {
	if e.TTL != nil {
		a.deadline = e.deadline()
	}
	if e.Meta != nil {
		a.meta = *e.Meta
	}
	return a
}

// machine is the key after some requests. The zero value has no value. Its methods do not change shared memory.
type machine struct {
	// live has the requests that are in effect, in their order. The count and the marks are their sum.
	live  []event
	cells map[field]cell
	attributes
	// losers are the replacements that a later one has removed, perhaps without having seen them.
	losers []event
	// run is set if the last request was a PUT.
	run *run
	// hasExpired is set if a deadline has removed the value, and no request has run since.
	hasExpired bool
}

// run is a series of saves, each with the context of the previous response, and with no other request between them.
type run struct {
	last int
	// base is the document that the first save was based on, and before has the cells that it has met.
	base   Document
	before map[field]cell
}

// apply returns what a request can make of m. There are several results where the times, or what a client has seen, are
// not known, and where the contract leaves a choice.
func (s *search) apply(m machine, e event) []machine {
	switch e.Kind {
	case DeleteAll:
		return []machine{{}}
	case Delete, Replacement:
		return s.reset(m, e)
	}
	var results []machine
	// A PUT that keeps the deadline of an expired value is gone at once. Its client must be told.
	if e.Kind == Change && e.TTL == nil && e.IsMarkedExpired && len(m.live) == 0 {
		results = append(results, m)
	}
	changed := s.change(m, e)
	if m.hasExpired && e.mayStoreWholeValue() {
		changed = append(changed, s.wholeValue(e))
	}
	for _, next := range changed {
		for _, a := range s.attributesAfter(m, e) {
			next.attributes = a
			results = append(results, next)
		}
	}
	return results
}

// change applies an operation or a change to the value.
func (s *search) change(m machine, e event) []machine {
	alone := m
	alone.live, alone.cells, alone.run, alone.hasExpired = append(slices.Clip(m.live), e), map[field]cell{}, nil, false
	maps.Copy(alone.cells, m.cells)
	for f, value := range s.overwrites[e.Number] {
		alone.cells[f] = cell{value, e.Number}
	}
	if e.Kind == Change {
		alone.run = &run{e.Number, e.Base, m.cells}
	}
	if m.run == nil || m.run.last != e.Follows {
		return []machine{alone}
	}

	// A run is one change, so a field that it has set back is as if it had never been touched.
	joined := alone
	joined.cells, joined.run = maps.Clone(alone.cells), &run{e.Number, m.run.base, m.run.before}
	base := m.run.base.fields()
	for f, value := range s.overwrites[e.Number] {
		if value == base[f] {
			joined.cells[f] = m.run.before[f]
		}
	}
	if s.isQuiet {
		return []machine{joined}
	}
	return []machine{joined, alone}
}

// wholeValue returns a machine that has the value of the PUT e, with the requests that its client had seen.
func (s *search) wholeValue(e event) machine {
	m := machine{cells: map[field]cell{}, run: &run{e.Number, e.Base, nil}}
	for _, seen := range s.events {
		if seen.Request != e.Request && e.Value.Marks[seen.Number] > 0 && !m.isLive(seen.Number) {
			m.live = append(m.live, seen)
		}
	}
	m.live = append(m.live, e)
	for f, value := range e.Value.fields() {
		m.cells[f] = cell{value, e.Number}
	}
	return m
}

// attributesAfter returns the attributes after an operation or a change. A PUT that does not shorten the deadline that its
// client has read never shortens the key's.
func (s *search) attributesAfter(m machine, e event) (results []attributes) {
	overwritten := m.attributes.set(e)
	own := e.deadline()
	if e.Kind != Change || own.isZero() || len(m.live) == 0 {
		return []attributes{overwritten}
	}
	mayShorten, mayRenew := s.compareWithRead(e)
	// Operations that leave nothing may or may not have made a value.
	if mayShorten || m.document().isEmpty() {
		results = append(results, overwritten)
	}
	if mayRenew {
		renewed := overwritten
		renewed.deadline = m.deadline
		if !m.deadline.isZero() {
			renewed.deadline = period{later(own.from, m.deadline.from), later(own.to, m.deadline.to)}
		}
		results = append(results, renewed)
	}
	return results
}

// compareWithRead reports whether the deadline of a PUT can be earlier than the one that its client has read, and whether
// it can be as late. A response shows only the second, so the request that has set that deadline tells the rest.
func (s *search) compareWithRead(e event) (mayShorten, mayRenew bool) {
	own := e.deadline()
	shown, sender := s.knownDeadlines(e.Request)
	mayShorten = slices.ContainsFunc(shown, time.Time.IsZero)
	for _, source := range s.events {
		read := source.deadline()
		isSent := source.Number == sender
		isRead := !read.isZero() && source.Number != e.Number && slices.ContainsFunc(shown, read.includesSecond)
		switch {
		case !isSent && !isRead:
		case read.isZero():
			mayShorten = true
		case *source.TTL <= *e.TTL:
			mayRenew = true
		default:
			mayShorten, mayRenew = mayShorten || own.from.Before(read.to), mayRenew || !own.to.Before(read.from)
		}
	}
	return mayShorten, mayRenew
}

// knownDeadlines returns the deadlines that the client of a PUT can have in mind. Besides that of the last response, the
// client of a chained PUT has the one that its previous PUT has set or kept. sender is the request that has set it, or 0.
func (s *search) knownDeadlines(r *Request) (shown []time.Time, sender int) {
	for {
		shown = append(shown, r.ReadDeadline)
		previous := slices.IndexFunc(s.requests, func(other *Request) bool { return other.Number == r.Follows })
		if previous < 0 {
			return shown, 0
		}
		r = s.requests[previous]
		if r.TTL != nil {
			return shown, r.Number
		}
	}
}

func (m machine) isLive(number int) bool {
	return slices.ContainsFunc(m.live, func(e event) bool { return e.Number == number })
}

func (m machine) document() Document {
	d := Document{Marks: map[int]int{}}
	for _, e := range m.live {
		d.Count += e.addition()
		if e.hasMark() {
			d.Marks[e.Number]++
		}
	}
	for f, c := range m.cells {
		switch {
		case f.name == noteField:
			d.Note = c.value
		case f.name == statusField:
			d.Status = c.value
		case c.value != 0:
			d.Items = append(d.Items, f.item)
		}
	}
	return d
}

// String implements fmt.Stringer.
func (m machine) String() string {
	return fmt.Sprintf("%v, deadline %s, metadata %q", m.document(), formatTime(m.deadline.from), m.meta)
}

// fingerprint is equal for machines that any further requests make the same of.
func (m machine) fingerprint() string {
	// The order of the live requests matters only for the attributes that they have set.
	var others, setters, losers []int
	for _, e := range m.live {
		if e.TTL == nil && e.Meta == nil {
			others = append(others, e.Number)
		} else {
			setters = append(setters, e.Number, int(e.deadline().from.UnixMilli()))
		}
	}
	slices.Sort(others)
	for _, e := range m.losers {
		losers = append(losers, e.Number)
	}
	return fmt.Sprint(others, setters, losers, m.cells, m.run, m.deadline.from.UnixNano(), m.deadline.to.UnixNano(), m.meta, m.hasExpired)
}
