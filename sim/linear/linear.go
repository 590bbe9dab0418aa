// Package linear checks that the conditional writes of a key are linearizable. It acts as an
// application and uses only the HTTP API, so it runs against both simulated clusters and real
// processes.
//
// A [Key] records requests and checks their history with porcupine. [Workload.Run] sends random
// requests: clients claim names, increment counters, and take locks and leases. A drill can instead
// script each request of a Key.
//
// Each write of a key has its own bit. A value is the sum of the bits of the writes that led to it
// since the key was last absent, so no value occurs twice, and a write that is applied twice or
// merged with a rival gives a value that the model cannot reach.
//
// The answers mean:
//   - 2xx: the write took effect once, while its condition held, between its first attempt and this answer.
//   - 412: the condition did not hold, and no earlier attempt had taken effect.
//   - An error with maybe_stored, or no answer: the write takes effect at any later time, or never.
//   - Any other error: the attempt has no effect.
//   - The value of a GET may be outdated, but the key must have had it. A 300 is a violation.
package linear

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/sim/oracle"
)

// The promises that violations refer to.
const (
	OneWinner = "conditional writes are linearizable"
	Once      = "a retry takes effect once"
	Available = "conditional writes are decided while a majority of the primaries is up"
)

// The keyspaces, one for each way of handling conflicts.
const (
	Exact    = "cas-exact"
	Siblings = "cas-siblings"
	LWW      = "cas-lww"
)

// Keyspaces returns all keyspaces.
func Keyspaces() []string { return []string{Exact, Siblings, LWW} }

// Options configure a Workload. The functions must be safe for concurrent use.
type Options struct {
	Seed      uint64
	Keyspaces []string
	Clients   int
	// Think is the maximum pause between two tasks of a client.
	Think time.Duration
	// RetryFor limits the retries of a write. It must be well below settle_after, after which
	// idempotency keys are forgotten.
	RetryFor time.Duration
	// WrongClocks leaves out what depends on time: leases, retries and contexts.
	WrongClocks bool
	// DamagedDisks permits status 500.
	DamagedDisks bool
	// NoLateRequests states that no node starts to work on a write after its client has got an
	// answer, as a slow link or a crash of the forwarding node can cause. An undecided write must
	// then not take effect once a later one has succeeded or got 412.
	NoLateRequests bool
	// Query is the query string of writes, including the question mark, or empty.
	Query string

	Transport http.RoundTripper
	// Hosts returns the nodes that clients can currently use.
	Hosts func() []string
	// Stable reports whether every request must succeed or get 412. It applies to a request if it
	// is true both before and after it.
	Stable func() bool
	// Elapsed returns the time since the start of the run.
	Elapsed func() time.Duration
	// Violation receives the key as keyspace/key.
	Violation func(promise, key, detail string)
	// Trace, if set, receives a line for each request.
	Trace func(line string)
}

// Stats count the requests of a workload.
type Stats struct {
	Keys, Reads int
	// These count writes by their outcome after all retries. Rejected writes got 412, and Failed
	// ones another error that stored nothing.
	Acknowledged, Rejected, Undecided, Failed int
	// Replayed counts the answers that were marked as replays.
	Replayed int
}

// Workload is a group of clients and the histories of their keys.
type Workload struct {
	opts Options
	// active holds a token for each request in progress. It is a channel because waiting for a
	// mutex would stop virtual time.
	active chan struct{}
	mu     struct {
		sync.Mutex
		keys []*Key
		// byTask holds the keys of each task, the one in use last.
		byTask map[task][]*Key
	}
}

// New returns a workload. Call Setup before any other method.
func New(o Options) *Workload {
	w := &Workload{opts: o, active: make(chan struct{}, 2*o.Clients)}
	w.mu.byTask = map[task][]*Key{}
	return w
}

// Setup creates the keyspaces and waits until each host has a conditional write decided by a
// majority. All members must be up.
func (w *Workload) Setup(ctx context.Context) error {
	hosts := w.opts.Hosts()
	for _, keyspace := range w.opts.Keyspaces {
		if err := w.createKeyspace(ctx, hosts, keyspace); err != nil {
			return err
		}
		for _, host := range hosts {
			// Nothing is stored, so every host can use the same key.
			q := oracle.Request{Method: http.MethodDelete, Path: "/v1/kv/" + keyspace + "/setup", IfMatch: "*"}
			if err := w.await(ctx, host, q, func(r oracle.Response) bool { return r.Status == http.StatusPreconditionFailed }); err != nil {
				return err
			}
		}
	}
	for i, host := range hosts {
		q := oracle.Request{Method: http.MethodPut, Path: fmt.Sprintf("/v1/kv/%s/setup-%d", w.opts.Keyspaces[0], i), Body: []byte("{}")}
		if err := w.await(ctx, host, q, succeeded); err != nil {
			return err
		}
		q.IfMatch = "*"
		if err := w.await(ctx, host, q, func(r oracle.Response) bool { return succeeded(r) && r.Inexact == "" }); err != nil {
			return err
		}
	}
	return nil
}

func (w *Workload) createKeyspace(ctx context.Context, hosts []string, keyspace string) error {
	options := map[string]string{
		Exact: `{"conflict":"siblings","ancestors":true}`, Siblings: `{"conflict":"siblings"}`, LWW: `{"conflict":"lww"}`,
	}
	q := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + keyspace, Body: []byte(options[keyspace])}
	if err := w.await(ctx, hosts[0], q, succeeded); err != nil || keyspace != Exact {
		return err
	}
	q.Path, q.Body = q.Path+"/resolver", []byte(`{"n":"sum"}`)
	if err := w.await(ctx, hosts[0], q, succeeded); err != nil {
		return err
	}
	loaded := func(r oracle.Response) bool {
		var status struct{ Loaded bool }
		return json.Unmarshal(r.Body, &status) == nil && status.Loaded
	}
	for _, host := range hosts {
		if err := w.await(ctx, host, oracle.Request{Method: http.MethodGet, Path: q.Path}, loaded); err != nil {
			return err
		}
	}
	return nil
}

// await repeats a request of Setup until done accepts the response.
func (w *Workload) await(ctx context.Context, host string, q oracle.Request, done func(oracle.Response) bool) error {
	var r oracle.Response
	if eventually(ctx, func() bool { r = q.Send(ctx, w.opts.Transport, host); return done(r) }) {
		return nil
	}
	return fmt.Errorf("linear: %s %s via %s: %v, inexact %q", q.Method, q.Path, host, r, r.Inexact)
}

// eventually calls try until it returns true, for at least 20 seconds. That is enough for a node to
// repair a damaged table.
func eventually(ctx context.Context, try func() bool) bool {
	for range 100 {
		if ok := try(); ok || !jobs.Pause(ctx, 200*time.Millisecond) {
			return ok
		}
	}
	return false
}

func succeeded(r oracle.Response) bool { return r.Status/100 == 2 }

// Pause waits for the requests of Run that are in progress, and holds back new ones until resume is
// called.
func (w *Workload) Pause() (resume func()) {
	for range cap(w.active) {
		w.active <- struct{}{}
	}
	return func() {
		for range cap(w.active) {
			<-w.active
		}
	}
}

func (w *Workload) keys() []*Key {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.mu.keys)
}

// Finish reads and writes each key once more, and checks its history. The clients must have stopped,
// and all members must be up.
func (w *Workload) Finish(ctx context.Context) {
	hosts := w.opts.Hosts()
	for i, k := range w.keys() {
		k.finish(ctx, hosts[i%len(hosts)])
		k.Check()
	}
}

// Stats returns the counts so far.
func (w *Workload) Stats() (s Stats) {
	for _, k := range w.keys() {
		k.count(&s)
	}
	return s
}
