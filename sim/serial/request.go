package serial

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Kind is the kind of a request.
type Kind int

// The kinds of requests.
const (
	// Change is a PUT or a change document. It is the difference between Base and Value.
	Change Kind = iota
	// Operation is a POST or a PATCH. It runs on the value that the key has at its time.
	Operation
	// Replacement removes the requests that its client has seen, and any earlier replacement, and puts Value in their place.
	Replacement
	// Delete has a context or an ETag, and removes the requests that its client has seen.
	Delete
	// DeleteAll has neither, and removes all that is before it.
	DeleteAll
)

// Request is one call of a client.
type Request struct {
	// Number is positive, and unique within the key.
	Number int
	Kind   Kind
	// Label describes the call in reports.
	Label string

	// Base is the document that the client had, and Value the one that it has sent.
	Base, Value Document
	// ReadAt is when the read behind Base was answered.
	ReadAt time.Time
	// ReadDeadline is the deadline that came with Base, as in Result.
	ReadDeadline time.Time
	// Follows is the number of the PUT whose response had the context of this one, or 0.
	Follows int
	// Body is that of an operation.
	Body Body

	// TTL and Meta are nil if the request keeps what the key has. A TTL of 0 means no deadline.
	TTL  *time.Duration
	Meta *string

	// IsMarkedExpired means that the store has told the client that the value of Base had expired.
	IsMarkedExpired bool

	// KeepsStale means that the keyspace has the option "stale_writes: keep".
	KeepsStale bool

	// IsUnordered means that an earlier storage format may have merged the request in another order. Only the parts of the
	// key that do not depend on the order are then compared.
	IsUnordered bool

	attempts []Attempt
}

// Body is what an operation does. It leaves a part alone if that is zero here.
type Body struct {
	// Add is added to the count. The operation then also sets its mark.
	Add            int
	Insert, Remove []int
	Note, Status   int
}

// Outcome is what a client knows of an attempt.
type Outcome int

// The outcomes of an attempt.
const (
	Unknown Outcome = iota
	Acknowledged
	// Replayed means that the store has acknowledged it as the retry of another attempt.
	Replayed
	Refused
)

// Attempt is one exchange with the store, or a whole call of a library that hides its attempts.
type Attempt struct {
	// Answered is zero if the client does not know when its library has sent the request.
	Sent, Answered time.Time
	Outcome        Outcome
}

func (a Attempt) isSuccess() bool { return a.Outcome == Acknowledged || a.Outcome == Replayed }

func (a Attempt) mayBeStored() bool { return a.Outcome == Acknowledged || a.Outcome == Unknown }

func (r *Request) isAcknowledged() bool { return slices.ContainsFunc(r.attempts, Attempt.isSuccess) }

func (r *Request) mayBeStoredTwice() bool {
	i := slices.IndexFunc(r.attempts, Attempt.mayBeStored)
	return i >= 0 && slices.ContainsFunc(r.attempts[i+1:], Attempt.mayBeStored)
}

// mayStoreWholeValue reports whether r is a PUT that is not refused if the value that it has read has expired: a retry, or
// one with KeepsStale. The machine may then take it as a change, or store the value that it sends.
func (r *Request) mayStoreWholeValue() bool {
	return r.Kind == Change && (len(r.attempts) > 1 || r.KeepsStale)
}

func (r *Request) wasSentBefore(t time.Time) bool {
	return slices.ContainsFunc(r.attempts, func(a Attempt) bool { return a.mayBeStored() && !a.Sent.After(t) })
}

func (r *Request) hasMark() bool { return r.Body.Add != 0 || r.Value.Marks[r.Number] > 0 }

// isShownBy reports whether a document proves that its reader has seen r.
func (r *Request) isShownBy(d Document) bool { return d.Marks[r.Number] > 0 || d.Note == r.Number }

// addition returns what the request adds to the count.
func (r *Request) addition() int {
	switch r.Kind {
	case Change:
		return r.Value.Count - r.Base.Count
	case Replacement:
		return r.Value.Count
	}
	return r.Body.Add
}

// overwrites returns the fields to which the request gives a value. An operation does so whatever they were.
func (r *Request) overwrites() fields {
	switch r.Kind {
	case Change:
		return changedFields(r.Base, r.Value)
	case Replacement:
		return r.Value.fields()
	}
	set := Document{Items: r.Body.Insert, Note: r.Body.Note, Status: r.Body.Status}.fields()
	for _, item := range r.Body.Remove {
		set[field{itemField, item}] += 0
	}
	return set
}

// String returns a line of a report.
func (r *Request) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "#%d %s", r.Number, r.Label)
	switch r.Kind {
	case Change, Replacement:
		fmt.Fprintf(&b, " %v to %v", r.Base, r.Value)
	case Operation:
		fmt.Fprintf(&b, " %+v", r.Body)
	case Delete:
		fmt.Fprintf(&b, " of %v", r.Base)
	}
	if r.Follows != 0 {
		fmt.Fprintf(&b, ", after #%d", r.Follows)
	}
	if r.TTL != nil {
		fmt.Fprintf(&b, ", TTL %v in place of the deadline %s", *r.TTL, formatTime(r.ReadDeadline))
	}
	if r.Meta != nil {
		fmt.Fprintf(&b, ", metadata %q", *r.Meta)
	}
	for _, a := range r.attempts {
		outcome := []string{Unknown: "unknown", Acknowledged: "acknowledged", Replayed: "replayed", Refused: "refused"}[a.Outcome]
		fmt.Fprintf(&b, "\n\t%s to %s: %s", formatTime(a.Sent), formatTime(a.Answered), outcome)
	}
	return b.String()
}
