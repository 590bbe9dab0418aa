package oracle

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"
)

// exchange is one request for the document and its response.
type exchange struct {
	client      int
	label, host string
	batch       bool
	request     Request
	response    Response
	// at is when the request was sent, and contextAt when its context was obtained.
	at, contextAt time.Duration
}

// String returns a line for traces and violation reports.
func (e *exchange) String() string {
	method := e.request.Method
	if e.batch {
		method = "batch " + method
	}
	return fmt.Sprintf("%.3fs c%d %s %s via %s: %v", e.at.Seconds(), e.client, method, e.label, e.host, e.response)
}

func (e *exchange) succeeded() bool {
	r := e.response
	if e.request.Method != http.MethodGet {
		return r.outcome() == acknowledged
	}
	return r.Status == http.StatusOK || r.Status == http.StatusMultipleChoices ||
		r.Status == http.StatusNotFound && r.Code != "keyspace_unknown"
}

// do sends the request and checks the status and headers of the response.
func (w *Workload) do(ctx context.Context, e *exchange) {
	e.at = w.opts.Elapsed()
	e.response = w.send(ctx, e.host, e.request, e.batch)
	if w.opts.Trace != nil {
		w.opts.Trace(e.String())
	}
	switch r := e.response; {
	case !e.succeeded():
		if !w.errorPermitted(e) {
			w.violation(Available, "%v", e)
		}
	case r.Inexact != "":
		w.violation(ExactlyOnce, "%v: marked inexact: %s", e, r.Inexact)
	case r.Status == http.StatusMultipleChoices && (w.opts.Healthy() || r.ResolverError == ""):
		w.violation(Available, "%v", e)
	case e.request.Method != http.MethodPost && !w.isNewContext(r.Context):
		w.violation(OwnContext, "%v: context %q is empty or was issued before", e, r.Context)
	}
}

func (w *Workload) errorPermitted(e *exchange) bool {
	faulty := !w.opts.Healthy()
	switch e.response.Code {
	case "bad_context":
		return e.request.Context != "" && w.opts.Elapsed()-e.contextAt >= w.opts.ContextLifetime
	case "stale_context", "history_unreachable", "too_many_siblings":
		return faulty && e.request.Method != http.MethodGet
	case "conflict", "operation_refused":
		return faulty && e.request.Method == http.MethodPost
	case noResponse, "quorum_unmet", "not_ready", "overloaded", "disk_full", "keyspace_unknown":
		return faulty
	case "internal":
		return faulty && w.opts.DamagedDisks
	}
	return false
}

// checkRead checks the value or the siblings of a successful read and returns the value.
func (w *Workload) checkRead(e *exchange, b bounds) value {
	var v value
	var err error
	switch e.response.Status {
	case http.StatusOK:
		v, err = w.ledger.check(e.response.Body, b)
	case http.StatusNotFound:
		v, err = w.ledger.check([]byte("{}"), b)
	default:
		var siblings []value
		for _, s := range e.response.Siblings {
			if !s.Deleted {
				sibling, wrong := w.ledger.check(s.Value, bounds{})
				siblings, err = append(siblings, sibling), cmp.Or(err, wrong)
			}
		}
		resolved, wrong := w.ledger.resolve(siblings, bounds{present: b.present})
		v, err = resolved, cmp.Or(err, wrong)
		w.count(func(s *Stats) { s.Conflicts, s.Ambiguous = s.Conflicts+1, w.ledger.countExcluded() })
	}
	w.count(func(s *Stats) { s.Reads, s.Counter = s.Reads+1, v.Count })
	if err != nil {
		w.count(func(s *Stats) { s.Wrong++ })
		w.violation(ExactlyOnce, "%v: %v", e, err)
	}
	return v
}
