// Package serial computes the value that a key would have on one machine, which applies each stored write as a change
// from its base. It shares no code with the store or its resolvers, and does no I/O.
//
// The clients say what each write has changed. The store's history says only which writes it has stored, and at what
// times; see history.go. The writes take effect in the order of those times, each after those that its client had seen,
// and those that its actor had stored before. If that leaves a choice, any order will do.
package serial

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Document is a value of the key. The zero value means that there is none.
type Document struct {
	// Count adds up. A removal does not cross zero, so it is written even if it is 0, and only grows if the key has a delete.
	Count int `json:"count"`
	// Items is a list, whose order does not matter. If the key has a reset, no two writes may add the same item.
	Items []int `json:"items,omitempty"`
	// Marks counts each write by its number. A write that only sets Note has no mark.
	Marks map[int]int `json:"marks,omitempty"`
	// Note is the number of the write that has set it last.
	Note int `json:"note,omitempty"`
}

// Clone returns a copy that shares no memory with d.
func (d Document) Clone() Document {
	d.Items, d.Marks = slices.Clone(d.Items), maps.Clone(d.Marks)
	return d
}

// String implements fmt.Stringer.
func (d Document) String() string {
	return fmt.Sprintf("{count %d, note %d, items %v, marks %s}", d.Count, d.Note, slices.Sorted(slices.Values(d.Items)), d.describeMarks())
}

// describeMarks leaves out each count of 1.
func (d Document) describeMarks() string {
	return strings.NewReplacer("map", "", ":1 ", " ", ":1]", "]").Replace(fmt.Sprint(d.Marks))
}

// Kind says whether a write is a reset. A key with a delete may have only one other reset, because a document does not
// show whether its reader has seen a reset that has lost.
type Kind int

// The kinds of writes.
const (
	Change Kind = iota
	Replacement
	Delete
)

// Outcome is what a client knows of its write.
type Outcome int

// The outcomes of a write.
const (
	Unknown Outcome = iota
	Acknowledged
	Refused
)

// Write is one call of a client.
type Write struct {
	// Number is positive, and unique within the key.
	Number int
	Kind   Kind
	// Base is the document that the client had, and Value the one that it wanted.
	Base, Value Document
	// IsUnordered means that the write may have been stored under storage format 7, which merges in another order.
	IsUnordered bool
	// Label describes the call in reports.
	Label string

	outcome Outcome
}

// Key is the record of the writes of one key. It is safe for concurrent use.
type Key struct {
	mu     sync.Mutex
	writes map[int]*Write
}

// Add records a write before it is sent. It replaces an earlier record with its number.
func (k *Key) Add(w Write) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.writes == nil {
		k.writes = map[int]*Write{}
	}
	k.writes[w.Number] = &w
}

// Finish records the outcome of a write.
func (k *Key) Finish(number int, o Outcome) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.writes[number].outcome = o
}

// Check returns an error unless a history has each acknowledged write and no refused one, and got is their result.
// history is the body of GET /v1/history/{keyspace}/{key}.
func (k *Key) Check(history []byte, got Document) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	attempts, err := k.parseHistory(history)
	if err != nil {
		return err
	}
	s := search{attempts: attempts, got: got, visited: map[string]bool{}}
	if err = k.checkOutcomes(attempts); err == nil && !s.explains(make([]bool, len(attempts)), state{}) {
		err = fmt.Errorf("the value is\n%v, but one machine has\n%v", got, s.example)
	}
	if err == nil {
		return nil
	}
	var lines []string
	for _, a := range attempts {
		lines = append(lines, a.String())
	}
	return errors.Join(err, errors.New(strings.Join(lines, "\n")))
}

func (k *Key) checkOutcomes(attempts []attempt) error {
	for _, number := range slices.Sorted(maps.Keys(k.writes)) {
		w := k.writes[number]
		switch isStored := slices.ContainsFunc(attempts, func(a attempt) bool { return a.Write == w }); {
		case w.outcome == Acknowledged && !isStored:
			return fmt.Errorf("#%d %s was acknowledged, but is not stored", number, w.Label)
		case w.outcome == Refused && isStored:
			return fmt.Errorf("#%d %s was refused, but is stored", number, w.Label)
		}
	}
	return nil
}

// search looks for an order of the attempts that gives a document.
type search struct {
	attempts []attempt
	got      Document
	visited  map[string]bool
	// example is the result of the last order that was tried.
	example Document
}

// explains reports whether the attempts that are not done can lead from m to the document.
func (s *search) explains(done []bool, m state) bool {
	position := fmt.Sprint(done, m.fingerprint())
	if s.visited[position] {
		return false
	}
	s.visited[position] = true
	if !slices.Contains(done, false) {
		s.example = m.document()
		return s.equals(m)
	}
	return slices.ContainsFunc(s.earliest(done), func(i int) bool {
		next := slices.Clone(done)
		next[i] = true
		return slices.ContainsFunc(s.results(m, s.attempts[i]), func(m state) bool { return s.explains(next, m) })
	})
}

// results returns the states that an attempt can make of m. In two cases, the store has a choice.
func (s *search) results(m state, a attempt) []state {
	next := m.with(a)
	isRepeatedByMajority := func(b attempt) bool { return b.Write == a.Write && !b.isInMinority() }
	isOtherReset := func(b attempt) bool { return b.Write != a.Write && b.Kind != Change }
	switch {
	case a.setsNote() && a.isInMinority() && slices.ContainsFunc(s.attempts, isRepeatedByMajority):
		// If the two attempts of an operation have overwritten different notes, the one with a majority counts.
		return []state{next, m}
	case a.Kind == Delete && next.note == 0 && slices.ContainsFunc(s.attempts, isOtherReset):
		// The store merges overlapping resets by applying the changes that survive them again.
		return []state{next, next.withSurvivingNote()}
	}
	return []state{next}
}

// earliest returns the attempts that can come next.
func (s *search) earliest(done []bool) (ready []int) {
	hasRun := map[*Write]bool{}
	for i, a := range s.attempts {
		hasRun[a.Write] = hasRun[a.Write] || done[i]
	}
	for i, a := range s.attempts {
		if len(ready) > 0 && a.time.After(s.attempts[ready[0]].time) {
			break
		}
		waits := done[i]
		for j, b := range s.attempts {
			waits = waits || (!done[j] && b.isStoredBefore(a)) || (!hasRun[b.Write] && a.hasSeen(b.Write))
		}
		if !waits {
			ready = append(ready, i)
		}
	}
	return ready
}

func (w *Write) setsNote() bool { return w.Value.Note == w.Number }

// hasSeen reports whether the base of w shows another write.
func (w *Write) hasSeen(other *Write) bool {
	return w.Base.Marks[other.Number] > 0 || w.Base.Note == other.Number
}

// equals compares the document with m, except for the parts that storage format 7 may have decided.
func (s *search) equals(m state) bool {
	got, want := s.got.Clone(), m.document()
	if m.undecided.note {
		got.Note = want.Note
	}
	isUndecided := func(item int) bool { return m.undecided.items[item] }
	got.Items, want.Items = slices.DeleteFunc(got.Items, isUndecided), slices.DeleteFunc(want.Items, isUndecided)
	return got.String() == want.String()
}
