package variable

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"dynamo/node/base/jobs"
)

// state is one state of a writer's copy. The zero value is a key without a value.
type state struct {
	exists   bool
	document document
	meta     map[string]string
	// deadline is zero if the value does not expire.
	deadline interval
	// since is when the state's write was answered, and until is when the next one was sent.
	since, until time.Time
	// mayBeDuplicate is set if the write may have been stored twice.
	mayBeDuplicate bool
}

// interval holds the bounds of a time that a node has chosen.
type interval struct{ earliest, latest time.Time }

func (i interval) contains(t time.Time) bool { return !t.Before(i.earliest) && !t.After(i.latest) }

// deadlineSlack covers the rounding of X-Dynamo-Expires, and the nodes' estimates of each other's clocks.
const deadlineSlack = 1500 * time.Millisecond

// String describes the state in the report of a violation.
func (s state) String() string {
	if !s.exists {
		return "no value"
	}
	if s.deadline.latest.IsZero() {
		return fmt.Sprintf("%v with metadata %v and no deadline", s.document, s.meta)
	}
	return fmt.Sprintf("%v with metadata %v and a deadline by %s", s.document, s.meta, s.deadline.latest.UTC().Format(time.RFC3339))
}

// value returns the whole value for a document of the writer.
func (c *writer) value(d document) []byte {
	if c.keyspace == Functions {
		return []byte(d.String())
	}
	documents := map[string]json.RawMessage{}
	maps.Copy(documents, c.basis.documents)
	documents[c.name] = json.RawMessage(d.String())
	return encode(documents)
}

// hasDocument reports whether a whole value has d as the writer's document.
func (c *writer) hasDocument(value []byte, d document) bool {
	if c.keyspace != Functions {
		documents := map[string]json.RawMessage{c.name: []byte("{}")}
		if json.Unmarshal(value, &documents) != nil || (len(documents) > 1 && !c.isShared()) {
			return false
		}
		value = documents[c.name]
	}
	got, err := decodeDocument(value)
	return err == nil && got.String() == d.String()
}

// shows reports whether an answer shows a state.
func (c *writer) shows(a answer, s state) bool {
	switch {
	case a.Status == http.StatusNotFound:
		return !s.exists
	case a.Status == http.StatusMultipleChoices:
		return c.keyspace == Siblings && c.showsAmongSiblings(a, s)
	case c.isShared(), a.Deferred > 0: // The other writers, or the deferred siblings, affect the attributes.
		return c.hasDocument(a.Body, s.document)
	}
	return s.exists && c.hasDocument(a.Body, s.document) && maps.Equal(a.Meta, s.meta) && s.deadline.contains(a.Expires)
}

// showsAmongSiblings reports whether one sibling is s, and all others have a cause. Without exact merges, both
// attempts of a write can be stored, and the next write replaces only the one whose context it has.
func (c *writer) showsAmongSiblings(a answer, s state) bool {
	found := !s.exists // A read leaves out a tombstone that has other siblings.
	for _, sibling := range a.Siblings {
		matches := func(s state) bool { return s.exists && c.hasDocument(sibling.Value, s.document) }
		if matches(s) {
			found = true
		} else if !slices.ContainsFunc(c.states, func(s state) bool { return s.mayBeDuplicate && matches(s) }) {
			return false
		}
	}
	return found
}

// mayHaveDuplicates reports whether the second copy of an earlier write may be a sibling of the current state.
func (c *writer) mayHaveDuplicates() bool {
	return c.keyspace == Siblings && c.mayHaveStoredTwice()
}

func (c *writer) mayHaveStoredTwice() bool {
	return slices.ContainsFunc(c.states, func(s state) bool { return s.mayBeDuplicate })
}

// mayShowExpired reports whether an answer is marked because the second copy of a write may have outlived an expiry.
func (c *writer) mayShowExpired(a answer) bool {
	return a.Inexact == "expired" && c.hasExpired && c.mayHaveStoredTwice()
}

// compare checks that an answer shows one of the states, and reports whether it does.
func (c *writer) compare(a answer, states ...state) bool {
	switch {
	case !showsValue(a.Response):
		c.violation(hasCause, "a read got %v", a)
		return false
	case c.mayShowExpired(a):
		c.excuse(knowsNothing)
		return false
	case a.Status == http.StatusMultipleChoices && a.ResolverError != "" && c.w.opts.MayConflict(c.keyspace):
		c.retired = true // Only the application could merge these siblings.
		return false
	}
	c.w.count(func(s *Stats) { s.Compared++ })
	if slices.ContainsFunc(states, func(s state) bool { return c.shows(a, s) }) {
		return true
	}
	isDuplicate := func(s state) bool { return s.mayBeDuplicate && c.shows(a, s) }
	if c.keyspace == Siblings && !c.current().exists && slices.ContainsFunc(c.states, isDuplicate) {
		c.retired = true // The second copy of a write has outlived the delete.
		return false
	}
	c.violation(isVariable, "%s got %s, but the copy is %v", c.name, describe(a), c.current())
	return false
}

func describe(a answer) string {
	if a.Status == http.StatusOK {
		return fmt.Sprintf("%s with metadata %v and deadline %s", a.Body, a.Meta, a.Expires.Format(time.RFC3339))
	}
	var siblings [][]byte
	for _, sibling := range a.Siblings {
		siblings = append(siblings, sibling.Value)
	}
	return fmt.Sprintf("%v %s", a, siblings)
}

// partial is the X-Dynamo-Inexact of a request that was answered without a majority of the primaries.
const partial = "partial"

// checkMarks checks that X-Dynamo-Inexact and X-Dynamo-Deferred have a cause.
func (c *writer) checkMarks(q request, a answer) {
	mayLackPrimaries := a.disturbed && q.quorums != majorityQuorums
	// A PUT or DELETE with a context needs no value, so it can be deferred with any quorums. A DELETE without one
	// gets the context of a read.
	hasContext := q.Context != "" || (q.Method == http.MethodDelete && !q.isConditional())
	mayDefer := mayLackPrimaries || (a.disturbed && hasContext && !q.isOperation())
	isBlindPut := q.Method == http.MethodPut && q.Context == "" && !q.isConditional()
	switch {
	case a.Deferred > 0 && !mayDefer:
		c.violation(hasCause, "%s has deferred siblings", q.label)
	case a.Inexact == "":
	case a.Inexact == "unverified" && c.w.opts.MayConflict(c.keyspace): // A failing resolver has not passed the law check.
	case c.mayShowExpired(a):
		c.excuse(knowsNothing)
	case a.Inexact == partial && mayLackPrimaries:
	case a.Inexact == partial && c.w.opts.HadFullDisk != nil && c.w.opts.HadFullDisk():
		// The node cannot know that no write of this key has bypassed the full primaries.
	case a.Inexact == "condition" && c.w.opts.FewPrimaries && (q.isConditional() || (c.keyspace == LWW && q.Context != "")):
	case a.Inexact == "no-context" && isBlindPut && (a.Replayed || a.disturbed):
		// A receipt does not say whether the key had a value, and a replica may have missed its deletion.
	default:
		c.violation(hasCause, "%s is marked as %q", q.label, a.Inexact)
	}
}

// verify checks the final value of the key.
func (c *writer) verify(ctx context.Context) {
	if c.failed || c.certainty == knowsNothing {
		return
	}
	if rest := -c.w.since(c.restsUntil); rest > 0 && !jobs.Pause(ctx, rest) {
		return
	}
	a := c.send(ctx, readRequest("sloppy=false&r=all"))
	if c.certainty == knowsAll {
		c.compare(a, c.current())
		return
	}
	// Even an inexact operation must not give the value attributes that no write has set.
	hadMeta := slices.ContainsFunc(c.states, func(s state) bool { return s.exists && maps.Equal(a.Meta, s.meta) })
	hadDeadline := slices.ContainsFunc(c.states, func(s state) bool { return s.exists && s.deadline.contains(a.Expires) })
	// It keeps those of the outdated state on which it has run. If that is a tombstone, there are none.
	if wasDeleted := slices.ContainsFunc(c.states[1:], func(s state) bool { return !s.exists }); wasDeleted {
		hadMeta = hadMeta || len(a.Meta) == 0
		hadDeadline = hadDeadline || a.Expires.IsZero()
	}
	if a.Status == http.StatusOK && c.current().exists && !(hadMeta && hadDeadline) {
		c.violation(isVariable, "got %s, but the value never had these attributes: the copy is %v", describe(a), c.current())
	}
}
