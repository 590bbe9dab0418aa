package variable

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// mode is the reason why a writer can expect exact results.
type mode string

const (
	// usesMajorities has each request answered by a majority of the primaries. Its operations have no context,
	// and its reads must be current.
	usesMajorities mode = "majority"
	// passesContext uses the default, sloppy quorums, and sends its last context with each write. A read takes
	// no context, so it may show an earlier state.
	passesContext mode = "context"
)

// sharedKey is the key that has several writers.
const sharedKey = "shared"

// writer is the only client that writes a key, or its own document within sharedKey.
type writer struct {
	*client
	mode mode
	// name is the field of the value that holds the writer's document.
	name string
	// states are the states that the copy has had, the current one last.
	states []state
	basis  basis
	// acknowledged holds the writes that can be retried.
	acknowledged []sentWrite
	// kind is the kind of the write in progress, and sent counts the writes.
	kind string
	sent int
	// historyFrom is the index of the first state that a revert can restore.
	historyFrom int
	// revertedTo identifies the states that reverts have restored, by their field until.
	revertedTo []time.Time
	// replacedETag is the ETag of a state that a conditional write has replaced.
	replacedETag string
	// restsUntil is when a value with a short TTL has expired on all nodes.
	restsUntil time.Time
	// hasExpired is set once the writer has let a value expire.
	hasExpired bool
	// retired is set once the conditions of the mode would not hold for another write.
	retired   bool
	certainty certainty
}

// certainty is how much the answers so far say about the key.
type certainty int

const (
	knowsAll certainty = iota
	// knowsAttributes follows an operation that was marked as inexact. It may have run on any earlier state.
	knowsAttributes
	knowsNothing
)

// basis is what the writer has kept of the last answer that stood for its current state.
type basis struct {
	context, etag string
	received      time.Time
	// onlyOperations is set if PUT and DELETE reject the context.
	onlyOperations bool
	// documents holds the documents of all writers, as they came with the context.
	documents map[string]json.RawMessage
}

// write is a request and its expected result.
type write struct {
	request
	// next is the state after the write. If ttl is set, it determines the deadline.
	next state
	ttl  time.Duration
	// refusal is the status with which the store must refuse the write, or 0.
	refusal int
	// prefersSloppy makes an operation during a fault go without sloppy=false more often.
	prefersSloppy bool
}

type sentWrite struct {
	request
	sent time.Time
}

func (q request) isOperation() bool {
	return !q.history && (q.Method == http.MethodPost || q.Method == http.MethodPatch)
}

func (q request) isConditional() bool {
	return q.IfMatch != "" || q.IfNoneMatch != ""
}

func (c *writer) current() state { return c.states[len(c.states)-1] }

func (c *writer) isShared() bool { return c.key == sharedKey }

func (c *writer) quorums() string {
	if c.mode == passesContext || c.w.opts.NoFallbacks {
		return defaultQuorums
	}
	return majorityQuorums
}

// hasContext reports whether the writer has a context that will stay valid during some retries.
func (c *writer) hasContext() bool {
	return c.basis.context != "" && c.w.since(c.basis.received) < c.w.opts.Retention*2/3
}

// step makes one write, and sometimes reads the key afterwards. It reports whether it has sent the write.
func (c *writer) step(ctx context.Context, k kind) bool {
	c.kind = k.name
	before := c.sent
	if c.mode == passesContext && !c.hasContext() {
		c.read(ctx)
		if !c.hasContext() {
			c.retired = true
			return false
		}
	}
	k.run(c, ctx)
	// Reads repair replicas, so one after each write would hide the effects of stale copies.
	if c.isAvailable() && oneIn(c.rng, 4) {
		c.read(ctx)
	}
	return c.sent > before
}

func (c *writer) isAvailable() bool {
	return !c.retired && !c.failed && !c.w.opts.Now().Before(c.restsUntil)
}

// read reads and checks the key. It reports whether the answer has become the basis.
func (c *writer) read(ctx context.Context) (answer, bool) {
	q := readRequest(c.quorums())
	q.batch = oneIn(c.rng, 8)
	a := c.send(ctx, q)
	c.w.count(func(s *Stats) { s.Reads++ })
	if c.isTemporary(a.Response) {
		return a, false
	}
	c.checkMarks(q, a)
	// Equal values can be different versions, so only the ETag shows that a sloppy read is current.
	isCurrent := c.mode == usesMajorities || len(c.states) == 1 || (a.ETag != "" && a.ETag == c.basis.etag)
	if a.Deferred > 0 || !isCurrent {
		c.compare(a, c.states...)
		return a, false
	}
	return a, c.adopt(a)
}

// adopt compares the value of an answer with the copy, and makes the answer the basis if they agree.
func (c *writer) adopt(a answer) bool {
	if !c.compare(a, c.current()) {
		return false
	}
	c.basis = basis{context: a.Context, etag: a.ETag, received: a.sent}
	if c.isShared() && a.Status == http.StatusOK {
		return json.Unmarshal(a.Body, &c.basis.documents) == nil
	}
	return true
}

const returnValue = "return=value"

// complete adds what all kinds of write have in common.
func (c *writer) complete(wr *write) {
	c.sent++
	wr.label, wr.quorums = fmt.Sprintf("%s #%d", c.kind, c.sent), c.quorums()
	if wr.history {
		wr.quorums = majorityQuorums
		if wr.Method == http.MethodDelete {
			wr.quorums = defaultQuorums // all primaries
		}
		return
	}
	wr.IdempotencyKey = pick(c.rng, c.newUUID(), fmt.Sprintf("%s/%d", c.name, c.sent))
	if wr.ttl > 0 {
		wr.TTL = wr.ttl.String()
	}
	if c.mode == passesContext {
		wr.Context = c.basis.context
	}
	if !wr.batch && wr.Method != http.MethodDelete && wr.ttl != shortTTL && oneIn(c.rng, 2) {
		wr.parameter = returnValue
	}
	// Most applications send operations with neither a context nor sloppy=false. The store must then be exact
	// or mark its answer. A majority may miss such a write, so it is the writer's last.
	maySkipMajority := wr.quorums == majorityQuorums && wr.isOperation() && !wr.isConditional() && wr.refusal == 0
	if maySkipMajority && c.w.opts.Disturbed() && (oneIn(c.rng, 6) || (wr.prefersSloppy && oneIn(c.rng, 2))) {
		wr.quorums, c.retired = defaultQuorums, true
	}
}

// write sends a write, checks the answer, and updates the copy.
func (c *writer) write(ctx context.Context, wr write) answer {
	c.complete(&wr)
	c.logf("%s: %s %s ttl=%q meta=%v", wr.label, wr.Method, wr.Body, wr.TTL, wr.Meta)
	a := c.send(ctx, wr.request)
	hasValue := wr.parameter == returnValue && showsValue(a.Response)
	if !succeeded(a.Response) && !hasValue {
		c.checkRefusal(wr, a)
		return a
	}
	c.w.count(func(s *Stats) { s.Acknowledged++ })
	c.checkMarks(wr.request, a)
	if wr.refusal != 0 && a.Deferred == 0 && !c.mayHaveDuplicates() {
		c.violation(isVariable, "%s got %v, want %d: the copy is %v", wr.label, a, wr.refusal, c.current())
	}
	// The mark partial excuses an outdated value, but not the claim that there is none.
	if a.Status == http.StatusNotFound && a.Inexact == partial && wr.isOperation() && wr.next.exists {
		c.violation(isVariable, "%s got %v, but the copy is %v", wr.label, a, wr.next)
	}
	c.record(wr, a)
	ranOnPart := a.Deferred > 0 || (a.Inexact == partial && !c.w.opts.NoFallbacks)
	switch {
	case ranOnPart && wr.Context == "" && wr.isOperation():
		c.excuse(knowsAttributes)
	case wr.Context == "" && (a.Deferred > 0 || a.Inexact == "no-context"):
		c.excuse(knowsNothing)
	case a.Deferred > 0 && hasValue:
		// The value and its context may leave out this write.
		c.compare(a, c.states...)
		c.basis = basis{}
	case hasValue:
		c.adopt(a)
	}
	return a
}

// record applies an acknowledged write to the copy.
func (c *writer) record(wr write, a answer) {
	now := c.w.opts.Now()
	next := wr.next
	if wr.ttl > 0 && next.exists {
		slack := deadlineSlack + c.w.opts.ClockError
		next.deadline = interval{a.sent.Add(wr.ttl - slack), now.Add(wr.ttl + slack)}
	}
	next.since, next.until = now, time.Time{}
	next.mayBeDuplicate = !wr.isConditional() && (a.undecided || (a.disturbed && wr.quorums == defaultQuorums))
	c.states[len(c.states)-1].until = a.sent
	c.states = append(c.states, next)
	c.basis = basis{context: a.Context, etag: a.ETag, received: a.sent, onlyOperations: wr.isOperation(), documents: c.basis.documents}
	if !wr.history {
		c.acknowledged = append(c.acknowledged, sentWrite{wr.request, a.sent})
	}
}

// checkRefusal checks the answer to a write that was not acknowledged.
func (c *writer) checkRefusal(wr write, a answer) {
	if a.Status != wr.refusal && !c.mayRefuse(wr.request, a) {
		c.violation(hasCause, "%s got %v: the copy is %v", wr.label, a, c.current())
	}
	if c.mode == usesMajorities {
		c.basis.context = "" // The next write reads again.
	}
	if !a.undecided {
		c.w.count(func(s *Stats) { s.Refused++ })
		return
	}
	c.w.count(func(s *Stats) { s.Unknown++ })
	// A delayed attempt could succeed after the next write.
	c.retired = true
	if wr.refusal == 0 || c.mayHaveDuplicates() {
		c.excuse(knowsNothing)
	}
}

// mayRefuse reports whether the refusal of a valid write has a cause.
func (c *writer) mayRefuse(q request, a answer) bool {
	o := c.w.opts
	mayHaveExpired := q.Context != "" && c.w.since(c.basis.received) > o.Retention
	switch a.Code {
	case "bad_context":
		return mayHaveExpired || o.ClockError > 0
	case "stale_context":
		// Under lww, only another write of the key is a cause, and the key has no other writer.
		return c.keyspace != LWW && (mayHaveExpired || o.MayConflict(c.keyspace))
	case "operation_refused":
		// A check inside an operation holds only where it runs, which may be a stale replica.
		mayBeStale := q.Context == "" && q.quorums == defaultQuorums && !o.NoFallbacks && a.disturbed
		return mayBeStale || o.MayConflict(c.keyspace)
	case "conflict", "too_many_siblings":
		return o.MayConflict(c.keyspace)
	case "history_missing":
		return o.MayConflict(c.keyspace) || o.ClockError > 0 || c.w.since(a.sent) > o.Retention/2
	case "bad_request":
		return q.history && o.ClockError > 0 // The time of a revert may seem to be in the future.
	case "precondition_failed":
		// An ETag also changes when another writer's version or the second copy of a write arrives.
		namesETag := q.IfMatch != "" && q.IfMatch != "*"
		return c.mayHaveDuplicates() || (namesETag && (c.isShared() || a.disturbed))
	}
	return c.isTemporary(a.Response)
}

// excuse retires a writer after an answer that leaves the key's value open.
func (c *writer) excuse(left certainty) {
	if c.certainty == knowsAll {
		c.w.count(func(s *Stats) { s.Excused++ })
	}
	c.retired, c.certainty = true, max(c.certainty, left)
}
