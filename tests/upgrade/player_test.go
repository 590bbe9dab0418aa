package upgrade_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"dynamo/sim/oracle"
	"dynamo/tests/testcluster"
)

type document struct {
	Count int    `json:"count"`
	Note  string `json:"note,omitempty"`
}

// held is a value and its context, from the response to the given step.
type held struct {
	document
	context string
	step    int
}

// aspect is a part of what a client can observe.
type aspect string

const (
	writeStatus aspect = "write"
	writeMark   aspect = "write mark"
	readStatus  aspect = "read"
	readCount   aspect = "count"
	readNote    aspect = "note"
	readTTL     aspect = "ttl"
	readMeta    aspect = "meta"
	readMark    aspect = "mark"
)

// aspects returns those that are compared. Marks are only shown, because some depend on whether a checkpoint in the background
// or the next write comes first.
func aspects() []aspect {
	return []aspect{writeStatus, readStatus, readCount, readNote, readTTL, readMeta}
}

// observation has the aspects of a step that are not empty.
type observation map[aspect]string

func (o observation) String() string {
	var parts []string
	for _, a := range append(aspects(), writeMark, readMark) {
		if o[a] != "" {
			parts = append(parts, string(a)+" "+o[a])
		}
	}
	return strings.Join(parts, ", ")
}

// event is what has happened in a step: its write, if any, and a read through the same node.
type event struct {
	step
	request oracle.Request
	// first is the step that has first sent the request, and basis the one that its context is from, or -1.
	first, basis int
	// base is the value that a save has changed.
	base     document
	failed   bool
	observed observation
}

// player plays a sequence on one cluster.
type player struct {
	*sequence
	c         *cluster
	transport http.RoundTripper
	// lastRead and latest are what each client has from its last read, and from its last read or PUT.
	lastRead, latest [3]held
	events           []event
}

// play plays the steps of a phase.
func (p *player) play(now phase) {
	for _, s := range p.steps {
		if s.phase == now {
			p.do(s)
		}
	}
}

func (p *player) do(s step) {
	n := len(p.events)
	e := event{step: s, first: n, basis: -1, observed: observation{}}
	if s.action == doEdit || s.action == doReplace {
		p.readFor(s, n-1)
	}
	p.prepare(&e)
	if e.request.Method != "" {
		r := p.send(s, e.request)
		e.failed = r.Status == http.StatusServiceUnavailable
		e.observed[writeStatus] = strings.TrimSpace(fmt.Sprint(r.Status, " ", r.Code))
		e.observed[writeMark] = r.Inexact
		if e.request.Method == http.MethodPut && r.Status == http.StatusNoContent {
			p.latest[e.client] = held{decode(e.request.Body), r.Context, n}
		}
		letPass(5 * time.Millisecond) // instantTTL passes, and the next write gets a later time
	}
	if s.action == doRead {
		e.observe(p.readFor(s, n))
	} else {
		e.observe(p.send(s, oracle.Request{Method: http.MethodGet}))
	}
	p.events = append(p.events, e)
	if n == 0 {
		for s.client = range p.latest {
			p.readFor(s, n)
		}
	}
}

// readFor reads the key after step n, for the client of s. Of siblings, the client takes the one with the highest count.
func (p *player) readFor(s step, n int) oracle.Response {
	r := p.send(s, oracle.Request{Method: http.MethodGet})
	if r.Context != "" {
		h := held{context: r.Context, step: n}
		if values := documents(r); len(values) > 0 {
			h.document = values[len(values)-1]
		}
		p.lastRead[s.client], p.latest[s.client] = h, h
	}
	return r
}

// prepare sets the request of e.
func (p *player) prepare(e *event) {
	q := oracle.Request{Method: http.MethodPut, TTL: e.ttl, IdempotencyKey: fmt.Sprint("step-", e.first)}
	if e.meta != "" {
		q.Meta = map[string]string{"by": e.meta}
	}
	var base held
	switch e.action {
	case doRead:
		return
	case doRetry, doRenew:
		if earlier, found := p.writeToRepeat(e.client); found {
			e.request, e.first, e.basis, e.base, e.client = earlier.request, earlier.first, earlier.basis, earlier.base, earlier.client
		}
		if e.action == doRenew && e.request.Method == http.MethodPut {
			e.request.TTL, e.request.Meta, e.request.Keep = q.TTL, q.Meta, ""
		}
		return
	case doEdit, doSave, doSaveAgain:
		base = p.latest[e.client]
		if e.action == doSaveAgain {
			base = p.lastRead[e.client]
		}
		q.Context, e.basis, e.base = base.context, base.step, base.document
		if e.keep {
			q.Keep = "ttl, meta"
		}
		if !e.keyed {
			q.IdempotencyKey = ""
		}
	case doReplace:
		q.Context, e.basis, q.Replace = p.latest[e.client].context, p.latest[e.client].step, true
	case doCreate:
		q.IfNoneMatch = "*"
	case doOverwrite:
	case doAdd:
		q.Method, q.Body = http.MethodPost, fmt.Appendf(nil, `{"add":{"count":%d}}`, e.amount)
	case doPatch:
		q.Method, q.ContentType, q.Body = http.MethodPatch, "application/merge-patch+json", fmt.Appendf(nil, `{"note":%q}`, e.note)
	case doDelete, doDeleteAll:
		q = oracle.Request{Method: http.MethodDelete, IdempotencyKey: q.IdempotencyKey}
		if e.action == doDelete {
			q.Context, e.basis = p.lastRead[e.client].context, p.lastRead[e.client].step
		}
	}
	if q.Method == http.MethodPut {
		q.Body, _ = json.Marshal(document{base.Count + e.amount, cmp.Or(e.note, base.Note)}) // cannot fail
	}
	e.request = q
}

// writeToRepeat returns the last write that has failed in all its attempts, or else the last one of the client.
func (p *player) writeToRepeat(client int) (_ event, found bool) {
	for _, e := range slices.Backward(p.events) {
		if e.failed && !slices.ContainsFunc(p.events, func(other event) bool { return other.first == e.first && !other.failed }) {
			return e, true
		}
	}
	for _, e := range slices.Backward(p.events) {
		if e.client == client && e.request.Method != "" {
			return e, true
		}
	}
	return event{}, false
}

// send sends a request to all replicas that the node can reach, so that the next one finds the same state in each run.
func (p *player) send(s step, q oracle.Request) (r oracle.Response) {
	isCutOff, query := s.phase == cutOff && s.node == "n3", ""
	switch {
	case isCutOff && (s.alone || q.Method == http.MethodGet):
		query = "?r=1&w=1"
	case s.phase == healthy || s.phase == returned:
		query = "?r=all&w=all"
	}
	q.Path = "/v1/kv/" + p.keyspace + "/" + p.key + query
	// On a busy machine, a node can take another for unreachable for a moment.
	_ = testcluster.Poll(p.c.t.Context(), testcluster.Timeout, func(ctx context.Context) error {
		r = q.Send(ctx, p.transport, p.c.Node(s.node).HTTP)
		if !isCutOff && r.Code == "quorum_unmet" {
			p.c.t.Logf("%s/%s: %s via %s: %v", p.keyspace, p.key, q.Method, s.node, r)
			return fmt.Errorf("got %v", r)
		}
		return nil
	}) // the comparison reports the last response
	return r
}

func (e *event) observe(r oracle.Response) {
	e.observed[readStatus] = strings.TrimSpace(fmt.Sprint(r.Status, " ", r.Code, r.ResolverError))
	var counts, notes []string
	for _, d := range documents(r) {
		counts, notes = append(counts, fmt.Sprint(d.Count)), append(notes, d.Note)
	}
	e.observed[readCount], e.observed[readNote] = strings.Join(counts, ","), strings.Join(notes, ",")
	e.observed[readMeta], e.observed[readMark] = r.Meta["by"], r.Inexact
	if r.Deferred > 0 {
		e.observed[readStatus] += " deferred"
	}
	if !r.Expires.IsZero() {
		e.observed[readTTL] = fmt.Sprint(time.Until(r.Expires).Round(time.Hour).Hours(), "h")
	}
}

// documents returns the values of a response, sorted by their counts.
func documents(r oracle.Response) (all []document) {
	if r.Status == http.StatusOK {
		all = append(all, decode(r.Body))
	}
	for _, sibling := range r.Siblings {
		if !sibling.Deleted {
			all = append(all, decode(sibling.Value))
		}
	}
	slices.SortFunc(all, func(a, b document) int { return cmp.Or(cmp.Compare(a.Count, b.Count), cmp.Compare(a.Note, b.Note)) })
	return all
}

func decode(value []byte) (d document) {
	if err := json.Unmarshal(value, &d); err != nil {
		d.Note = fmt.Sprintf("invalid: %q", value)
	}
	return d
}

func (e event) String() string {
	q := e.request
	s := fmt.Sprintf("%s %s client %d %s", []string{"healthy", "split", "down", "returned"}[e.phase], e.node, e.client, e.action)
	if q.Method == "" {
		return s
	}
	if e.action == doRetry || e.action == doRenew {
		s += fmt.Sprint(" of ", e.first)
	}
	if e.basis >= 0 {
		s += fmt.Sprint(" on ", e.basis)
	}
	s += fmt.Sprintf(" %s", q.Body)
	for _, option := range [][2]string{{"ttl", q.TTL}, {"meta", q.Meta["by"]}, {"keep", q.Keep}, {"id", q.IdempotencyKey}} {
		if option[1] != "" {
			s += " " + option[0] + "=" + option[1]
		}
	}
	return s
}
