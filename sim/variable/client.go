package variable

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/sim/oracle"
)

// The query strings for the quorums of a request.
const (
	defaultQuorums  = ""
	majorityQuorums = "sloppy=false&r=quorum&w=quorum"
)

// client sends the requests for one key, each to a random node. It is not safe for concurrent use.
type client struct {
	w             *Workload
	keyspace, key string
	rng           *rand.Rand
	// log has a line for each request, for the report of a violation.
	log []string
	// failed is set by the first violation. All later values of the key would be wrong too.
	failed bool
}

func (w *Workload) newClient(keyspace, key string, seed uint64) *client {
	return &client{w: w, keyspace: keyspace, key: key, rng: rand.New(rand.NewPCG(w.opts.Seed, seed))}
}

// request is a request for the client's key. Its Path is set when it is sent.
type request struct {
	oracle.Request
	// label describes the request in the log.
	label string
	// quorums and parameter are parts of the query string.
	quorums, parameter string
	// history selects the history API, and batch sends the request as a line of a batch.
	history, batch bool
	// hasAlternative ends the retries at a 503 if no attempt can have been stored.
	hasAlternative bool
}

func readRequest(quorums string) request {
	return request{Request: oracle.Request{Method: http.MethodGet}, label: "read", quorums: quorums}
}

// answer is the last response to a request.
type answer struct {
	oracle.Response
	// sent is the time of the first attempt.
	sent time.Time
	// undecided is set if an attempt has failed, but may have been stored.
	undecided bool
	// disturbed is set if a fault may have affected an attempt.
	disturbed bool
}

func succeeded(r oracle.Response) bool { return r.Status/100 == 2 }

// showsValue reports whether a response has the key's value or siblings, or says that there are none.
func showsValue(r oracle.Response) bool {
	return r.Status == http.StatusOK || r.Status == http.StatusMultipleChoices || r.Code == "not_found"
}

// isTemporary reports whether a client repeats a request after this response.
func (c *client) isTemporary(r oracle.Response) bool {
	switch r.Code {
	case "no_response", "disk_full", "keyspace_unknown": // A node with a new disk has yet to learn the keyspaces.
		return true
	case "internal":
		return c.w.opts.DamagedDisks
	}
	return r.Status == http.StatusServiceUnavailable
}

// sendOnce makes one attempt.
func (c *client) sendOnce(ctx context.Context, q request) oracle.Response {
	o := c.w.opts
	host, began := pick(c.rng, o.Hosts()...), o.Elapsed()
	query := strings.Trim(q.quorums+"&"+q.parameter, "&")
	var r oracle.Response
	switch {
	case q.batch:
		q.Path = fmt.Sprintf("/v1/kv/%s?%s", c.keyspace, query)
		r = q.SendInBatch(ctx, o.Transport, host, c.key)
	case q.history:
		q.Path = fmt.Sprintf("/v1/history/%s/%s?%s", c.keyspace, c.key, query)
		r = q.Send(ctx, o.Transport, host)
	default:
		q.Path = fmt.Sprintf("/v1/kv/%s/%s?%s", c.keyspace, c.key, query)
		r = q.Send(ctx, o.Transport, host)
	}
	result := fmt.Sprintf("%v %s", r, r.Inexact)
	if r.Status == http.StatusOK {
		result += " " + strings.TrimSpace(string(r.Body))
	}
	c.logf("%s ?%s via %s since %.3fs: %s", q.label, query, host, began.Seconds(), result)
	return r
}

const (
	firstBackoff, maxBackoff = 50 * time.Millisecond, 800 * time.Millisecond
	// maxUndisturbedFailures is how many attempts in a row may fail without a fault.
	maxUndisturbedFailures = 8
)

// send repeats a request until it is answered, or until the nodes might no longer recognize a retry.
func (c *client) send(ctx context.Context, q request) answer {
	a := answer{sent: c.w.opts.Now()}
	undisturbedFailures := 0
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		disturbed := c.w.opts.Disturbed()
		a.Response = c.sendOnce(ctx, q)
		if disturbed || c.w.opts.Disturbed() {
			a.disturbed, undisturbedFailures = true, 0
		}
		// A purge is several writes, so its error does not say that nothing was stored.
		isPurge := q.history && q.Method == http.MethodDelete
		a.undecided = a.undecided || a.MaybeStored || (isPurge && !succeeded(a.Response))
		if !c.isTemporary(a.Response) {
			return a
		}
		undisturbedFailures++
		if undisturbedFailures > maxUndisturbedFailures {
			c.violation(hasCause, "%s keeps failing without a fault: %v", q.label, a)
			return a
		}
		usesAlternative := q.hasAlternative && a.Status == http.StatusServiceUnavailable && !a.undecided
		if usesAlternative || c.w.since(a.sent) > c.w.opts.Retention || !jobs.Pause(ctx, backoff) {
			return a
		}
	}
}

func (c *client) newUUID() string {
	return fmt.Sprintf("%08x-%04x-4%03x-8%03x-%012x", c.rng.Uint32(), c.rng.IntN(1<<16), c.rng.IntN(1<<12), c.rng.IntN(1<<12), c.rng.Int64N(1<<48))
}

func (c *client) logf(format string, args ...any) {
	line := fmt.Sprintf("%8.3fs ", c.w.opts.Elapsed().Seconds()) + fmt.Sprintf(format, args...)
	c.log = append(c.log, line)
	if c.w.opts.Trace != nil {
		c.w.opts.Trace(c.keyspace + "/" + c.key + " " + line)
	}
}

// maxReportedLines limits the requests in the report of a violation.
const maxReportedLines = 40

func (c *client) violation(promise, format string, args ...any) {
	if c.failed {
		return
	}
	c.failed = true
	recent := c.log[max(0, len(c.log)-maxReportedLines):]
	c.w.opts.Violation(promise, c.keyspace+"/"+c.key, fmt.Sprintf(format, args...)+"\n"+strings.Join(recent, "\n"))
}
