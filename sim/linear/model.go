package linear

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// LeaseTTL is the lifetime of values that expire.
	LeaseTTL = 3 * time.Second
	// expiryMargin is how far a node may be wrong about a deadline.
	expiryMargin = 1500 * time.Millisecond

	never = time.Duration(math.MaxInt64 / 2)
)

// Outcome is the result of an attempt to write.
type Outcome int

// The outcomes. That of a write is the highest of its attempts.
const (
	// Failed is an error that has stored nothing.
	Failed Outcome = iota
	// Undecided is an error with maybe_stored, or a broken connection.
	Undecided
	// Rejected is status 412.
	Rejected
	// Acknowledged is status 2xx.
	Acknowledged
)

// Decided reports whether the store has said if the condition held.
func (o Outcome) Decided() bool { return o >= Rejected }

// String returns the outcome in lower case.
func (o Outcome) String() string {
	return [...]string{"failed", "undecided", "rejected", "acknowledged"}[o]
}

type interval struct{ start, end time.Duration }

type attempt struct {
	interval
	outcome  Outcome
	replayed bool
}

// applied reports whether the attempt claims to be the one that took effect.
func (a attempt) applied() bool { return a.outcome == Acknowledged && !a.replayed }

type action int

const (
	// put and remove require the value write.expects.
	put action = iota
	remove
	// overwrite and add require any value.
	overwrite
	add
)

// write is a conditional write with all its attempts. It takes effect at most once.
type write struct {
	id      int
	action  action
	expects value
	expires bool
	// ifMatch is the ETag by which the request names expects, and etag the one in its answer.
	ifMatch, etag string
	attempts      []attempt
}

// String returns the write's name and what it does.
func (w *write) String() string {
	what := [...]string{put: "put if " + w.expects.String(), remove: "delete if " + w.expects.String(), overwrite: "put if *", add: "add if *"}[w.action]
	if w.expires {
		what += ", with TTL"
	}
	return fmt.Sprintf("w%d (%s)", w.id, what)
}

func (w *write) bit() value { return 1 << w.id }

func (w *write) holds(v value) bool {
	if w.action == overwrite || w.action == add {
		return v != 0
	}
	return v == w.expects
}

// result returns the value after the write has replaced v.
func (w *write) result(v value) value {
	switch w.action {
	case remove:
		return 0
	case overwrite:
		return w.bit()
	}
	return v | w.bit()
}

func (w *write) outcome() (o Outcome) {
	for _, a := range w.attempts {
		o = max(o, a.outcome)
	}
	return o
}

// window returns the time in which the write may take effect: from its first attempt that may have
// stored it until its first acknowledgement, or without an end if it has none. lastAnswer is the end of
// the last such attempt. ok is false if there is none.
func (w *write) window() (in interval, lastAnswer time.Duration, ok bool) {
	in = interval{never, never}
	for _, a := range w.attempts {
		if a.outcome == Acknowledged {
			in.end = min(in.end, a.end)
		}
		if a.outcome == Acknowledged || a.outcome == Undecided {
			in.start, lastAnswer = min(in.start, a.start), max(lastAnswer, a.end)
		}
	}
	return in, lastAnswer, in.start != never
}

// read is a successful GET. Unless it is current, it may return any earlier value.
type read struct {
	interval
	value   value
	current bool
}

// history holds the requests of one key.
type history struct {
	writes []*write
	reads  []read
}

// state is the sequential model of a key.
type state struct {
	value value
	// deadline is the range of times at which the value may expire, or zero if it does not.
	deadline interval
	// notBefore is the earliest time of the next step, after a write that needed an expiry.
	notBefore time.Duration
	// applied are the writes that have taken effect.
	applied value
	// latestStart is the latest start of a write that has succeeded or got 412.
	latestStart time.Duration
	// ended is set after all answers. The undecided writes that are left then have no effect.
	ended bool
}

// shows reports whether a request during the interval may find a value that it accepts. Close to the
// deadline that is both the value and nothing, in any order, because clocks differ.
func (s state) shows(in interval, accepts func(value) bool) bool {
	if s.deadline == (interval{}) {
		return accepts(s.value)
	}
	return (in.start <= s.deadline.end && accepts(s.value)) || (in.end >= s.deadline.start && accepts(0))
}

// step is an operation of the model. It takes place at one moment of its interval.
type step struct {
	interval
	name string
	// apply returns the next state, or false if the step cannot take place in s.
	apply func(s state) (state, bool)
}

// effectStep is the moment at which a write takes effect.
//
// An undecided write has no end, so that it can be placed after endStep if it never took effect.
// Unlike a step that may do nothing at any time, this keeps the search from trying every subset of
// those writes.
func effectStep(w *write, in interval, lastAnswer time.Duration, noLateRequests bool) step {
	var deadline interval
	if w.expires {
		// The deadline is set when a node receives an attempt, which is before the node answers.
		deadline = interval{in.start + LeaseTTL - expiryMargin, lastAnswer + LeaseTTL + expiryMargin}
	}
	return step{in, "the effect of " + w.String(), func(s state) (state, bool) {
		if s.ended {
			return s, true
		}
		if !s.shows(in, w.holds) || (noLateRequests && s.latestStart > lastAnswer) {
			return s, false
		}
		if !w.holds(s.value) {
			s.value, s.notBefore = 0, max(s.notBefore, s.deadline.start)
		}
		s.value, s.deadline = w.result(s.value), deadline
		s.applied, s.latestStart = s.applied|w.bit(), max(s.latestStart, in.start)
		return s, true
	}}
}

// rejectionStep is an attempt that got 412. After the write's effect it would have been a replay.
func rejectionStep(w *write, in interval, excused bool) step {
	return step{in, "the 412 of " + w.String(), func(s state) (state, bool) {
		s.latestStart = max(s.latestStart, in.start)
		return s, s.applied&w.bit() == 0 && (excused || s.shows(in, func(v value) bool { return !w.holds(v) }))
	}}
}

// visibleStep requires that a value was the key's at some time before a read returned it.
func visibleStep(v value, in interval) step {
	return step{in, "the read of " + v.String(), func(s state) (state, bool) { return s, s.value == v }}
}

func currentStep(r read) step {
	return step{r.interval, "the final read of " + r.value.String(), func(s state) (state, bool) {
		return s, s.shows(r.interval, func(v value) bool { return v == r.value })
	}}
}

func endStep() step {
	return step{interval{never - 1, never - 1}, "the end", func(state) (state, bool) { return state{ended: true}, true }}
}

// mayNameTombstone reports whether a write's ETag may name a tombstone beside the value. A read shows
// such an ETag if garbage collection had not reached one replica when the key was created again, and a
// majority without that replica rejects it. The ETag in the answer to a write is always valid.
func (h *history) mayNameTombstone(w *write) bool {
	return w.ifMatch != "" &&
		slices.ContainsFunc(h.writes, func(o *write) bool { return o.id < w.id && (o.action == remove || o.expires) }) &&
		!slices.ContainsFunc(h.writes, func(o *write) bool { return o.etag == w.ifMatch })
}

func (h *history) steps(noLateRequests bool) []step {
	steps := []step{endStep()}
	starts := make([]time.Duration, len(h.writes))
	for _, w := range h.writes {
		if in, lastAnswer, ok := w.window(); ok {
			steps, starts[w.id] = append(steps, effectStep(w, in, lastAnswer, noLateRequests)), in.start
		}
		for _, a := range w.attempts {
			if a.outcome == Rejected {
				steps = append(steps, rejectionStep(w, a.interval, h.mayNameTombstone(w)))
			}
		}
	}
	seen := map[value]bool{0: true}
	for _, r := range h.reads { // in the order of their ends
		if r.current {
			steps = append(steps, currentStep(r))
		} else if !seen[r.value] {
			// No value is older than its writes. A short interval keeps the search small.
			in := interval{0, r.end}
			for _, w := range h.writes {
				if r.value&w.bit() != 0 {
					in.start = min(max(in.start, starts[w.id]), r.end)
				}
			}
			steps, seen[r.value] = append(steps, visibleStep(r.value, in)), true
		}
	}
	return steps
}

// check returns an error unless the history is linearizable.
func (h *history) check(noLateRequests bool) error {
	steps := h.steps(noLateRequests)
	operations := make([]porcupine.Operation, len(steps))
	for i, s := range steps {
		operations[i] = porcupine.Operation{Input: s, Call: int64(s.start), Return: int64(s.end)}
	}
	model := porcupine.Model{
		Init: func() any { return state{} },
		Step: func(s, input, _ any) (bool, any) {
			next, ok := input.(step).apply(s.(state))
			return ok && input.(step).end >= next.notBefore, next
		},
	}
	// A timeout would make the result depend on the machine. Clients bound the search instead, by
	// leaving a key that has many undecided writes.
	result, info := porcupine.CheckOperationsVerbose(model, operations, 0)
	if result == porcupine.Ok {
		return nil
	}
	// The culprit is usually the step at which the order that got furthest is stuck.
	var stuck step
	for _, order := range append(info.PartialLinearizations()[0], nil) {
		first := endStep()
		for i, s := range steps {
			if s.end < first.end && !slices.Contains(order, i) {
				first = s
			}
		}
		if cmp.Or(cmp.Compare(first.end, stuck.end), cmp.Compare(first.name, stuck.name)) > 0 {
			stuck = first
		}
	}
	return fmt.Errorf("no order of the writes explains %s, at %.3fs", stuck.name, stuck.end.Seconds())
}
