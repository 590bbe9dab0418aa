package oracle

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// callKind is the effect that an application expects of a call.
type callKind int

const (
	// addition is an update of a value, or an operation. It adds its entry to whatever the key has.
	addition callKind = iota
	// creation is an update that has found no value. It adds its entry to the initial value.
	creation
	// replacement gives the key a value that does not depend on the earlier one. So does a revert.
	replacement
	deletion
)

// The attributes of a value. Each is identified by a number, which is 0 if the value lacks it.
const (
	deadlineAttribute = iota
	metaAttribute
	attributeCount
)

type attributes [attributeCount]int

// initialEntry holds the initialAmount with which a creation starts. It is not the number of a call.
const initialEntry, initialAmount = 0, 100

// call is a request of the application for a shared key, with all its attempts.
type call struct {
	number int
	kind   callKind
	label  string
	// entries are those that the call adds, or for a reset all that it leaves.
	entries map[int]int
	// sets says which attributes the call sets, and gives has their values. It keeps the others.
	sets  [attributeCount]bool
	gives attributes
	view
	// isBlind is set for a reset that applies to whatever the node finds, instead of the client's view.
	isBlind bool
	// outcome is unknown until the call has ended.
	outcome outcome
	// isVoted is set if the call was acknowledged with a condition, and without a mark.
	isVoted bool

	// The remaining fields serve the checks in real time. isUpdate is set if the call would start a missing key with the
	// initial value.
	isUpdate bool
	// began is the time of the call's read, if it has one, and write the period of its other requests.
	began time.Duration
	write interval
	// ttl is 0 unless the call gives a shortDeadline.
	ttl time.Duration
}

// span returns the period of all requests of the call.
func (c *call) span() interval { return interval{c.began, c.write.to} }

func (c *call) isReset() bool { return c.kind == replacement || c.kind == deletion }

// view is what a client knows about the calls that its context covers. It cannot know all of them, because a
// value does not show what a reset has removed.
type view struct {
	// seen holds calls that the context certainly covers, with all that those had seen.
	seen set
	// shown holds the additions and creations that the value may have.
	shown set
	// latest is the last call that had begun when the context was issued.
	latest int
}

// mayRemove reports whether the reset r can have seen the call c.
func (r *call) mayRemove(c *call) bool {
	if r.isBlind || c.isReset() {
		return c != r && c.number <= r.latest
	}
	// If r has seen c without being shown it, an earlier reset has removed c, and that one was shown it.
	return r.shown.has(c.number)
}

// sharedLedger records the calls for a shared key, and decides whether some order of them explains a read. It does
// no I/O, and is safe for concurrent use.
//
// The result of an order is the value of its last reset, plus the additions after that. So the ledger need not try
// all orders: it tries each reset as the last, and takes the rest of the value for the later calls. All other
// calls must then fit before that reset, which they do unless they had seen it or one of the later ones.
//
// Some orders are not accepted, because they would excuse a lost write: a call comes before a reset only if a
// reset can have seen it, or if both are resets and the later one leaves a value.
type sharedLedger struct {
	mu sync.Mutex
	// calls is indexed by number, starting at 1.
	calls []*call
	// log describes the requests, for violation reports.
	log []string
	// settledCalls is the number of calls that have left no mark, as a read has shown by the time settledAt.
	settledCalls int
	settledAt    time.Duration
}

func (l *sharedLedger) call(number int) *call { return l.calls[number-1] }

// begin numbers a call. complete must then set the fields that depend on the number.
func (l *sharedLedger) begin(c *call, complete func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, c)
	c.number, c.outcome = len(l.calls), unknown
	if c.isBlind {
		c.latest = math.MaxInt
	}
	complete()
}

// callResult is what a client knows about a call that has ended.
type callResult struct {
	outcome outcome
	isVoted bool
	// mayStillRun is set if an attempt has got no definite answer.
	mayStillRun bool
	// alsoSeen holds calls that the node must have found when it applied this one.
	alsoSeen set
	ended    time.Duration
}

func (l *sharedLedger) finish(c *call, r callResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.outcome, c.isVoted = r.outcome, r.isVoted
	c.write.to = r.ended
	c.seen = c.seen.union(l.withSeen(r.alsoSeen))
	if c.isBlind && !r.mayStillRun {
		c.latest = len(l.calls)
	}
}

// viewAfter returns the view of the context in the response to an addition.
func (l *sharedLedger) viewAfter(c *call) view {
	l.mu.Lock()
	defer l.mu.Unlock()
	return view{c.seen.with(c.number), c.shown.with(c.number), len(l.calls)}
}

func (l *sharedLedger) acknowledged() (numbers set) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.calls {
		if c.outcome == acknowledged {
			numbers = numbers.with(c.number)
		}
	}
	return numbers
}

func (l *sharedLedger) record(lines ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log = append(l.log, lines...)
}

// requests returns the recorded lines.
func (l *sharedLedger) requests() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.log, "\n")
}

// withSeen returns the calls together with all that they had seen.
func (l *sharedLedger) withSeen(numbers set) set {
	for n := range numbers.all {
		numbers = numbers.union(l.call(n).seen)
	}
	return numbers
}

// observation is the state of a shared key that a read has returned.
type observation struct {
	entries    map[int]int
	attributes attributes
	during     interval
	// required holds the calls that the read must reflect.
	required set
	// trustsVotes is set unless a fault may have made the primaries forget a vote.
	trustsVotes bool
	// isDeferred is set if the response has the mark of a read that leaves out writes.
	isDeferred bool
}

// explain returns the view of a read, or an error if no order of the calls explains it.
func (l *sharedLedger) explain(o observation) (view, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, isExplained := view{latest: len(l.calls)}, false
	var reasons []string
	// The number 0 stands for the key before its first call.
	for _, last := range slices.Concat([]*call{{kind: deletion, label: "none", outcome: unknown}}, l.calls) {
		if !last.isReset() || last.outcome == refused {
			continue
		}
		later, seen, err := l.explainAfter(last, o)
		if err != nil {
			reasons = append(reasons, fmt.Sprintf("if the last reset is %s, %v", last.label, err))
			continue
		}
		if isExplained {
			seen = seen.intersect(v.seen)
		}
		v.seen, v.shown, isExplained = seen, v.shown.union(later), true
	}
	if !isExplained {
		return v, errors.New("no order of the calls explains it:\n" + strings.Join(reasons, "\n"))
	}
	return v, nil
}

// explainAfter checks that a read is the result of an order with the given last reset. It returns the calls after
// that reset, and all calls that the read then certainly reflects.
func (l *sharedLedger) explainAfter(last *call, o observation) (later, seen set, err error) {
	if later, err = l.callsAfter(last, o.entries); err != nil {
		return nil, nil, err
	}
	remaining := later
	if last.number > 0 {
		remaining = later.with(last.number)
	}
	if both := last.seen.intersect(later); !both.empty() {
		return nil, nil, fmt.Errorf("%s is back", l.first(both).label)
	}
	fitsBefore := func(c *call) bool { return last.number > 0 && c.seen.intersect(remaining).empty() }
	isRemoved := func(c *call) bool {
		return slices.ContainsFunc(l.calls, func(r *call) bool {
			return r.isReset() && r.outcome != refused && fitsBefore(r) && r.mayRemove(c)
		})
	}
	seen = l.withSeen(remaining.union(o.required))
	for n := range seen.minus(remaining).all {
		c := l.call(n)
		losesToLast := c.kind == deletion || (c.kind == replacement && last.kind == replacement)
		switch {
		case c.outcome == refused:
			return nil, nil, fmt.Errorf("%s was refused, but has been read", c.label)
		case !fitsBefore(c):
			return nil, nil, fmt.Errorf("%s is missing, and does not fit before it", c.label)
		case !losesToLast && !isRemoved(c):
			return nil, nil, fmt.Errorf("%s is missing, although no reset has seen it", c.label)
		}
	}
	if o.trustsVotes {
		if err := l.checkOneStart(remaining); err != nil {
			return nil, nil, err
		}
	}
	return later, seen, l.checkAttributes(o, seen)
}

// callsAfter returns the additions and creations that turn the value of a reset into the given entries.
func (l *sharedLedger) callsAfter(reset *call, entries map[int]int) (later set, err error) {
	sum := union(reset.entries, nil)
	for _, n := range slices.Sorted(maps.Keys(entries)) {
		if n < 1 || n > len(l.calls) || entries[n] <= reset.entries[n] {
			continue // The comparison below decides about it.
		}
		c := l.call(n)
		switch {
		case c.isReset():
			return nil, fmt.Errorf("%s has been added to it", c.label)
		case c.outcome == refused:
			return nil, fmt.Errorf("%s was refused, but took effect", c.label)
		}
		later = later.with(n)
		addEntries(sum, c.entries)
	}
	if !maps.Equal(sum, entries) {
		return nil, fmt.Errorf("the entries should be %v", sum)
	}
	return later, nil
}

func addEntries(sum, entries map[int]int) {
	for n, amount := range entries {
		sum[n] += amount
	}
}

// checkOneStart checks that no initial value has been added to another one, or to that of a replacement. Only a
// vote can prevent that, so calls without one do not count.
func (l *sharedLedger) checkOneStart(remaining set) error {
	var starts []string
	for n := range remaining.all {
		if c := l.call(n); c.isVoted && (c.kind == creation || c.kind == replacement) {
			starts = append(starts, c.label)
		}
	}
	if len(starts) > 1 {
		return fmt.Errorf("the values of %s add up", strings.Join(starts, " and "))
	}
	return nil
}

// checkAttributes checks that each attribute comes from a call that can be the last to have set it. The
// deadline and the metadata may come from different calls.
//
// An update that is concurrent with a delete remains with the attributes that it has read. So a call that a delete
// may have removed does not count as having overwritten those.
func (l *sharedLedger) checkAttributes(o observation, seen set) error {
	if len(o.entries) == 0 {
		return nil
	}
	for i, name := range [attributeCount]string{"deadline", "metadata"} {
		var setters, overwritten set
		for n := range seen.all {
			if c := l.call(n); c.sets[i] && !l.mayBeDeleted(c) {
				setters, overwritten = setters.with(n), overwritten.union(c.seen)
			}
		}
		if i == deadlineAttribute && o.isDeferred {
			// The value lives as long as a write that is left out. Only the merge shows if its deadline is overwritten.
			overwritten = nil
		}
		isSource := func(c *call) bool {
			// After a delete, a creation or an operation starts a value without attributes.
			givesIt := (c.sets[i] || c.kind == deletion || c.kind == creation) && c.gives[i] == o.attributes[i]
			return givesIt && c.outcome != refused && !overwritten.has(c.number)
		}
		wasNeverSet := setters.empty() && o.attributes[i] == 0
		if !wasNeverSet && !slices.ContainsFunc(l.calls, isSource) {
			return fmt.Errorf("no call can be the last to have set the %s to %d", name, o.attributes[i])
		}
	}
	return nil
}

// mayBeDeleted reports whether a delete may have seen a call.
func (l *sharedLedger) mayBeDeleted(c *call) bool {
	return slices.ContainsFunc(l.calls, func(d *call) bool { return d.kind == deletion && d.outcome != refused && c.number <= d.latest })
}

// first returns the first call of a set that is not empty.
func (l *sharedLedger) first(numbers set) *call { return l.call(slices.Collect(numbers.all)[0]) }

// mayHaveLostValue reports whether a call may have deleted or replaced a value, or may have let one expire.
func (l *sharedLedger) mayHaveLostValue() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.calls, func(c *call) bool { return (c.isReset() || c.ttl > 0) && c.outcome != refused })
}

// hasShortTTL reports whether a call may have let a value expire.
func (l *sharedLedger) hasShortTTL() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.calls, func(c *call) bool { return c.ttl > 0 && c.outcome != refused })
}

// hasDeletion reports whether a deletion may have taken effect.
func (l *sharedLedger) hasDeletion() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.calls, func(c *call) bool { return c.kind == deletion && c.outcome != refused })
}

// noteUnmarkedRead records a read without a mark, before the first fault. If every replica had all calls by then, no
// race among those can explain a later mark.
func (l *sharedLedger) noteUnmarkedRead(during interval, replicationDelay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mayBeMissing := func(c *call) bool { return c.outcome == unknown || c.write.to >= during.from-replicationDelay }
	if len(l.calls) > l.settledCalls && !slices.ContainsFunc(l.calls, mayBeMissing) {
		l.settledCalls, l.settledAt = len(l.calls), during.to
	}
}

// hasRaceWithDelete reports whether a change and a delete without a context may each have missed the other, and a request
// from the time sent may still find their mark. If isHealthy is set, a call has seen all that have ended before it began.
func (l *sharedLedger) hasRaceWithDelete(sent time.Duration, isHealthy bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	settled := 0
	if isHealthy && sent > l.settledAt {
		settled = l.settledCalls
	}
	return slices.ContainsFunc(l.calls, func(d *call) bool {
		races := func(c *call) bool {
			isOrdered := c.seen.has(d.number) || d.seen.has(c.number) || (isHealthy && !c.span().overlaps(d.span()))
			return c.kind == addition && c.outcome != refused && !isOrdered && max(c.number, d.number) > settled
		}
		return d.kind == deletion && d.isBlind && d.outcome != refused && slices.ContainsFunc(l.calls, races)
	})
}

// resetDuring returns an acknowledged reset that has begun and ended within a period, or nil.
func (l *sharedLedger) resetDuring(period interval) *call {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.calls {
		if c.isReset() && c.outcome == acknowledged && period.from < c.write.from && c.write.to < period.to {
			return c
		}
	}
	return nil
}
