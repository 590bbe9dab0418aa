package oracle

// Under lww, a PUT without a condition can erase jobs. The oracle trusts neither a client nor a node to report one, so it
// watches the requests between them, and asks the fault injector whether a majority could have voted instead.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// maxCheckAge is how long before its plain PUT arrives a client may have begun to look for a majority. Its check takes
// up to 2.5 s and holds for 1 s, and its link may delay the PUT by 0.4 s.
const maxCheckAge = 3900 * time.Millisecond

// plainPut is one attempt of a PUT without a condition.
type plainPut struct {
	idempotencyKey, context string
	entries                 map[int]int
	// ended is the latest time at which a node may have stamped the value.
	sent, ended time.Duration
	// isPermitted means that the client may have lacked a majority.
	isPermitted, mayBeStored bool
}

// carries reports whether the PUT has the result of the last run of a call's function, and no earlier write has stored that.
func (p *plainPut) carries(d *delivery) bool {
	return d.addedTo != nil && *d.addedTo == p.context && p.entries[d.entry] > 0
}

// mayHaveErased reports whether the PUT may have won over the write of a job.
func (p *plainPut) mayHaveErased(j *job) bool {
	return p.entries[j.entry] == 0 && p.ended >= j.created-stampSlack
}

// putWatcher is the transport of a client for one round of jobs. It records the plain PUTs.
type putWatcher struct {
	w       *Workload
	key     *jobKey
	hosts   []string
	created time.Duration
	mu      struct {
		sync.Mutex
		puts []*plainPut
	}
}

// RoundTrip implements http.RoundTripper.
func (t *putWatcher) RoundTrip(req *http.Request) (*http.Response, error) {
	o := t.w.opts
	hasCondition := req.Header.Get("If-Match")+req.Header.Get("If-None-Match") != ""
	if req.Method != http.MethodPut || hasCondition || t.key.keyspace != LWWKeyspace {
		return o.Transport.RoundTrip(req)
	}
	req = req.Clone(req.Context())
	entries, _ := jobEntries(Response{Body: peek(&req.Body)}) // a reader reports a wrong value
	p := t.add(&plainPut{
		idempotencyKey: req.Header.Get("Idempotency-Key"), context: req.Header.Get("X-Dynamo-Context"), entries: entries,
		sent: o.Elapsed(), ended: math.MaxInt64, mayBeStored: true,
	})
	resp, err := o.Transport.RoundTrip(req)
	switch {
	case err != nil:
		op, isNetworkError := errors.AsType[*net.OpError](err)
		p.mayBeStored = !isNetworkError || op.Op != "dial"
	case resp.StatusCode/100 == 2:
		p.ended = o.Elapsed()
	default:
		p.mayBeStored = decodeResponse(peek(&resp.Body), Response{}).MaybeStored
	}
	return resp, err
}

// peek returns a body that is in memory, and leaves it readable.
func peek(body *io.ReadCloser) []byte {
	data, _ := io.ReadAll(*body)
	_ = (*body).Close()
	*body = io.NopCloser(bytes.NewReader(data))
	return data
}

// add judges a PUT that is about to be sent. A retry must keep the form of its first attempt, whatever has changed since.
func (t *putWatcher) add(p *plainPut) *plainPut {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.mu.puts, func(first *plainPut) bool { return first.idempotencyKey == p.idempotencyKey }); i >= 0 {
		p.isPermitted = t.mu.puts[i].isPermitted
	} else {
		p.isPermitted = !t.w.opts.HadMajority(t.hosts, t.key.name, max(t.created, p.sent-maxCheckAge))
	}
	t.mu.puts = append(t.mu.puts, p)
	return p
}

// check compares the plain PUTs with the calls, and gives the key those that may excuse a loss. All requests must have
// ended, and the caller must hold the key's lock.
func (t *putWatcher) check(calls []*delivery) {
	w, k := t.w, t.key
	for _, p := range t.mu.puts {
		line := fmt.Sprintf("%v: a plain PUT at %v from a client of %v has %v; may be stored: %t", k, p.sent, t.hosts, p.entries, p.mayBeStored)
		k.mu.log = append(k.mu.log, line)
		if !p.isPermitted {
			w.violation(ExactlyOnce, "a PUT of %v at %v has no condition, although a majority could vote\n%s", k, p.sent, k.callsLocked())
		}
		if !p.isPermitted || !p.mayBeStored {
			continue
		}
		w.count(func(s *Stats) { s.PlainPuts++ })
		k.mu.plainPuts = append(k.mu.plainPuts, p)
		for _, d := range calls {
			if !p.carries(d) {
				continue
			}
			d.hasNoVote = true
			switch {
			case d.IdempotencyKey != "":
				w.violation(ExactlyOnce, "job %d of %v has an idempotency key, but no condition\n%s", d.entry, k, k.callsLocked())
			case d.response.Inexact == "" && d.response.outcome() != unknown:
				w.violation(ExactlyOnce, "job %d of %v was written without a condition, but has no mark\n%s", d.entry, k, k.callsLocked())
			}
		}
	}
}
