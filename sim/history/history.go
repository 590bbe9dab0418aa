// Package history checks the final values of a key against the operations that clients performed.
// [Judge] computes which values are required and which are allowed. Both simulations and tests with
// real processes use it.
package history

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Outcome is the result of a write as seen by the client.
type Outcome int

// Values of [Outcome].
const (
	// Acked: W replicas have it on disk.
	Acked Outcome = iota
	// Unknown: the write may be on some replicas and may become visible.
	Unknown
	// Refused: the response or a failure to connect proves that nothing was stored.
	Refused
)

// String implements fmt.Stringer.
func (o Outcome) String() string { return [...]string{"acknowledged", "unknown", "refused"}[o] }

// Kind is the type of an operation.
type Kind string

// Values of [Kind].
const (
	Get    Kind = "get"
	Put    Kind = "put"
	Delete Kind = "delete"
)

// Operation is one client call. A history lists a key's operations in order of completion.
type Operation struct {
	// At is the start time, relative to the start of the run.
	At, Took     time.Duration
	Client, Node string
	Kind         Kind
	Outcome      Outcome
	// Answer is the status or error, for display.
	Answer string
	// Values are the values that a Get returned. For a Put they hold the written value, the new
	// element of a set, or the entries of a counter.
	Values []string
	// Covers lists the values returned by the read whose context this Put or Delete used.
	Covers []string
	// Follows is set if this write used the context returned by an earlier write, and is the value
	// of that earlier write. If the coordinator lacks the value and cannot fetch it in time, the
	// value remains as a sibling.
	Follows string
	// Seen is the time at which the context was requested, relative to the start of the run.
	Seen time.Duration
	// Guarded writes have a precondition, which may fail.
	Guarded bool
	// Context is an abbreviation of the token, for display.
	Context string
}

// String formats the operation as a log line that starts with its time.
func (o Operation) String() string {
	s := fmt.Sprintf("%8.3fs +%5.0fms %-4s %-6s via %s: %s %s", o.At.Seconds(), o.Took.Seconds()*1000, o.Client, o.Kind, o.Node, o.Outcome, o.Answer)
	if len(o.Values) > 0 {
		s += fmt.Sprintf(" values %q", shorten(o.Values))
	}
	if o.Kind != Get {
		s += fmt.Sprintf(" covers %q", shorten(o.Covers))
	}
	if o.Follows != "" {
		s += " follows " + o.Follows
	}
	if o.Context != "" {
		s += " context " + o.Context
	}
	return s
}

func shorten(values []string) []string {
	if len(values) <= 12 {
		return values
	}
	return append(slices.Clone(values[:12]), fmt.Sprintf("and %d more", len(values)-12))
}

// Rule describes how a key's concurrent values are merged.
type Rule int

// Values of [Rule].
const (
	// Union: elements are never removed. The Values of a Put hold its one new element.
	Union Rule = iota
	// Siblings: values are unique, and all concurrent values are kept.
	Siblings
	// Newest: the newest write wins, and the key has one writer.
	Newest
	// Observed: an element remains until a delete covers it. Elements are unique, so it never
	// reappears.
	Observed
	// Counter: values are encoded by Count, and the maximum for each name is kept.
	Counter
	// Any: all values are allowed.
	Any
	// Written: any written value is allowed, and the key must have a value if a write was
	// acknowledged. It applies to runs with clock skew.
	Written
)

// Verdict describes the final states of a key that its history permits.
type Verdict struct {
	// Required values were acknowledged and not superseded by any possibly stored write.
	Required []string
	// Allowed values were possibly stored and not superseded by any definitely stored write.
	Allowed []string
}

// MustBeAbsent reports whether the key must have no value.
func (v Verdict) MustBeAbsent() bool { return len(v.Allowed) == 0 }

// Judge checks a key's final values against its history. Reading a value proves that its write took
// effect and superseded the values it covered, regardless of the response to that write.
func Judge(rule Rule, history []Operation, final []string) (Verdict, []string) {
	var v Verdict
	switch rule {
	case Union:
		v = unionVerdict(history)
	case Siblings:
		v = siblingsVerdict(history, final)
	case Newest:
		v = newestVerdict(history, final)
	case Observed:
		v = observedVerdict(history)
	case Counter:
		v = counterVerdict(history, final)
	case Any:
		return v, nil
	case Written:
		v = unionVerdict(history)
		v.Required = newestVerdict(history, final).Required
	}
	return v, append(v.violations(history, final), phantoms(history)...)
}

func siblingsVerdict(history []Operation, final []string) Verdict {
	seen := map[string]bool{}
	for _, v := range final {
		seen[v] = true
	}
	for _, o := range history {
		if o.Kind == Get {
			for _, v := range o.Values {
				seen[v] = true
			}
		}
	}
	// These are the values that were certainly or possibly superseded.
	surely, maybe := map[string]bool{}, map[string]bool{}
	for _, o := range history {
		if o.Kind == Get || o.Outcome == Refused {
			continue
		}
		done := o.Outcome == Acked || (o.Kind == Put && seen[o.Values[0]])
		maybe[o.Follows] = true
		for _, v := range o.Covers {
			maybe[v] = true
			if done {
				surely[v] = true
			}
		}
	}
	var out Verdict
	for _, o := range history {
		if o.Kind != Put || o.Outcome == Refused {
			continue
		}
		v := o.Values[0]
		if o.Outcome == Acked && !maybe[v] {
			out.Required = append(out.Required, v)
		}
		if !surely[v] {
			out.Allowed = append(out.Allowed, v)
		}
	}
	return out
}

func unionVerdict(history []Operation) Verdict {
	var out Verdict
	for _, o := range history {
		if o.Kind != Put || o.Outcome == Refused {
			continue
		}
		out.Allowed = append(out.Allowed, o.Values[0])
		if o.Outcome == Acked {
			out.Required = append(out.Required, o.Values[0])
		}
	}
	return out
}

// newestVerdict allows the last acknowledged value and any value with an unknown outcome, which may
// have been delayed in a paused node and timestamped later.
func newestVerdict(history []Operation, final []string) Verdict {
	var out Verdict
	last := ""
	for _, o := range history {
		switch {
		case o.Kind != Put || o.Outcome == Refused:
		case o.Outcome == Unknown:
			out.Allowed = append(out.Allowed, o.Values[0])
		default:
			last = o.Values[0]
		}
	}
	if last != "" {
		out.Allowed = append(out.Allowed, last)
		if len(final) == 0 || slices.Contains(final, last) {
			out.Required = append(out.Required, last)
		}
	}
	return out
}

func observedVerdict(history []Operation) Verdict {
	// These are the elements that were certainly or possibly removed.
	surely, maybe := map[string]bool{}, map[string]bool{}
	for _, o := range history {
		if o.Kind != Delete || o.Outcome == Refused {
			continue
		}
		for _, v := range o.Covers {
			maybe[v] = true
			surely[v] = surely[v] || o.Outcome == Acked
		}
	}
	var out Verdict
	for _, o := range history {
		if o.Kind != Put || o.Outcome == Refused {
			continue
		}
		v := o.Values[0]
		if o.Outcome == Acked && !maybe[v] {
			out.Required = append(out.Required, v)
		}
		if !surely[v] {
			out.Allowed = append(out.Allowed, v)
		}
	}
	return out
}

// Count encodes one entry of a counter as a value.
func Count(name string, n int) string { return name + "=" + strconv.Itoa(n) }

// counterVerdict requires the greatest acknowledged number of each name, or a greater one that may
// be stored.
func counterVerdict(history []Operation, final []string) Verdict {
	split := func(value string) (string, int) {
		name, digits, _ := strings.Cut(value, "=")
		n, err := strconv.Atoi(digits)
		if err != nil {
			return value, -1
		}
		return name, n
	}
	acked := map[string]int{}
	for _, o := range history {
		if o.Kind != Put || o.Outcome != Acked {
			continue
		}
		for _, v := range o.Values {
			name, n := split(v)
			acked[name] = max(acked[name], n)
		}
	}
	var out Verdict
	for _, o := range history {
		if o.Kind != Put || o.Outcome == Refused {
			continue
		}
		for _, v := range o.Values {
			if name, n := split(v); n >= acked[name] && !slices.Contains(out.Allowed, v) {
				out.Allowed = append(out.Allowed, v)
			}
		}
	}
	present := map[string]bool{}
	for _, v := range final {
		name, _ := split(v)
		present[name] = true
	}
	for name, n := range acked {
		if v := Count(name, n); n > 0 && (!present[name] || slices.Contains(final, v)) {
			out.Required = append(out.Required, v)
		}
	}
	slices.Sort(out.Required)
	return out
}

// violations compares the final values with the required and allowed ones.
func (v Verdict) violations(history []Operation, final []string) []string {
	var out []string
	for _, r := range v.Required {
		if !slices.Contains(final, r) {
			out = append(out, fmt.Sprintf("acknowledged %q is lost", r))
		}
	}
	for _, f := range final {
		if !slices.Contains(v.Allowed, f) {
			out = append(out, fmt.Sprintf("%q is present: %s", f, whyDisallowed(history, f)))
		}
	}
	return out
}

// forwardHedgeDelay is how long a non-replica waits for a primary before it forwards a write to
// another one. If both apply it, the write has two versions, and a client that read only one
// supersedes only that one.
const forwardHedgeDelay = 250 * time.Millisecond

func whyDisallowed(history []Operation, value string) string {
	for _, o := range history {
		if o.Kind == Put && slices.Contains(o.Values, value) {
			switch {
			case o.Outcome == Refused:
				return "its write was refused"
			case o.Took >= forwardHedgeDelay:
				return MintedTwice
			}
			return "it came back after being superseded, or is older than an acknowledged write"
		}
	}
	return "no client wrote it"
}

// MintedTwice is the finding for a resurrected value that two coordinators may have written.
const MintedTwice = "it came back; its write was slow and may have been forwarded to a second coordinator"

// phantoms reports values that were read although they were never written or were refused.
func phantoms(history []Operation) []string {
	written := map[string]bool{}
	for _, o := range history {
		if o.Kind != Put {
			continue
		}
		for _, v := range o.Values { // a counter entry may be written more than once
			written[v] = written[v] || o.Outcome != Refused
		}
	}
	var out []string
	for _, o := range history {
		if o.Kind != Get {
			continue
		}
		for _, v := range o.Values {
			if !written[v] {
				written[v] = true // report each value once
				out = append(out, fmt.Sprintf("a client read %q: %s", v, whyDisallowed(history, v)))
			}
		}
	}
	return out
}

// Render formats a history with one line per operation.
func Render(history []Operation) string {
	var b strings.Builder
	for _, o := range history {
		b.WriteString(o.String())
		b.WriteByte('\n')
	}
	return b.String()
}
