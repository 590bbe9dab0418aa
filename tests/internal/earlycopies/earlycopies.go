// Package earlycopies is a workload that makes the Go client send early copies, and checks that each change counts
// once. It runs on simulated clusters and on real processes.
//
// Every call adds 1 to a counter. A change that counts twice, or a winner that is told 412, leaves a counter too high.
package earlycopies

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/client"
)

const (
	// Sums is a keyspace with the rule "n: sum", and Plain one without exact merges. The caller creates both.
	Sums, Plain = "copied-sums", "copied-plain"

	writersPerCounter = 2
	// maxDelay is twice the time after which a new client sends a copy.
	maxDelay = 400 * time.Millisecond
)

// Workload has the counters and what their writers were told.
type Workload struct {
	transport http.RoundTripper
	hosts     func() []string
	counters  []*counter
	// attempts has the requests in transit, which includes those that their client has abandoned.
	attempts sync.WaitGroup
	// copies counts the writes that were sent while another attempt of their call was less than a second old.
	copies atomic.Int64
}

type counter struct {
	// key names the kind of write.
	keyspace, key         string
	acknowledged, unknown atomic.Int64
}

// New returns a workload. hosts returns the HTTP addresses of the members.
func New(transport http.RoundTripper, hosts func() []string) *Workload {
	return &Workload{transport: transport, hosts: hosts, counters: []*counter{
		{keyspace: Sums, key: "apply"},
		{keyspace: Sums, key: "update"},
		{keyspace: Sums, key: "swap"},
		{keyspace: Plain, key: "swap"},
	}}
}

func (w *Workload) connect(transport http.RoundTripper) (*client.Client, error) {
	o := client.Options{HTTP: &http.Client{Transport: transport}}
	for _, host := range w.hosts() {
		o.Endpoints = append(o.Endpoints, "http://"+host)
	}
	return client.New(o)
}

// Run writes until ctx ends, and then waits for all attempts.
func (w *Workload) Run(ctx context.Context, seed uint64) {
	var writers sync.WaitGroup
	for i := range writersPerCounter * len(w.counters) {
		writers.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			for ctx.Err() == nil {
				link := &slowLink{w: w, delay: time.Duration(random.Int64N(int64(maxDelay))), fault: fault(random.IntN(int(faults)))}
				w.increment(context.WithoutCancel(ctx), w.counters[i%len(w.counters)], link)
				select {
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
	writers.Wait()
	w.attempts.Wait()
}

// increment uses a new client, which has not got used to the delays and has its whole budget.
func (w *Workload) increment(ctx context.Context, k *counter, link *slowLink) {
	c, err := w.connect(link)
	if err != nil {
		return // no member is left
	}
	defer c.Close()
	switch k.key {
	case "apply":
		_, err = c.Apply(ctx, k.keyspace, k.key, []byte(`{"add":{"n":1}}`), client.CallOptions{})
	case "update":
		_, err = c.Update(ctx, k.keyspace, k.key, incremented)
	case "swap":
		current, readErr := c.Get(ctx, k.keyspace, k.key, client.CallOptions{})
		value, decodeErr := incremented(current)
		if readErr != nil || decodeErr != nil {
			return // Check reports a value that stays unreadable
		}
		_, err = c.CompareAndSet(ctx, k.keyspace, k.key, current.ETag, value, client.CallOptions{Strict: true})
	}
	if err == nil {
		k.acknowledged.Add(1)
	} else if client.MaybeStored(err) {
		k.unknown.Add(1)
	}
}

func count(v client.Value) (int64, error) {
	if !v.Found {
		return 0, nil
	}
	var value struct{ N int64 }
	err := json.Unmarshal(v.Bytes, &value)
	return value.N, err
}

func incremented(v client.Value) ([]byte, error) {
	n, err := count(v)
	return fmt.Appendf(nil, `{"n":%d}`, n+1), err
}

// Check compares each counter with the results of its calls. The cluster must be healthy.
func (w *Workload) Check(ctx context.Context) (summary string, err error) {
	c, err := w.connect(w.transport)
	if err != nil {
		return "", err
	}
	defer c.Close()
	var failures []error
	if w.copies.Load() == 0 {
		failures = append(failures, errors.New("no write got an early copy"))
	}
	summary = fmt.Sprintf("%d early copies", w.copies.Load())
	for _, k := range w.counters {
		v, readErr := c.Get(ctx, k.keyspace, k.key, client.CallOptions{R: "all"})
		n, decodeErr := count(v)
		failures = append(failures, readErr, decodeErr)
		acknowledged, unknown := k.acknowledged.Load(), k.unknown.Load()
		state := fmt.Sprintf("%s/%s is %d after %d acknowledged and %d undecided calls", k.keyspace, k.key, n, acknowledged, unknown)
		summary += "; " + state
		if n < acknowledged || n > acknowledged+unknown {
			failures = append(failures, errors.New(state))
		}
	}
	return summary, errors.Join(failures...)
}

// fault is what happens to the first write of a call.
type fault int

const (
	lateRequest fault = iota
	// withCopy holds the request until its copy is sent, so that both arrive together.
	withCopy
	lateResponse
	// lostResponse also delays the request.
	lostResponse
	faults
)

// slowLink is the transport of one call. Its first write arrives even if the client has abandoned it.
type slowLink struct {
	w     *Workload
	fault fault
	delay time.Duration
	first atomic.Pointer[heldWrite]
}

type heldWrite struct {
	hasEnded atomic.Bool
	release  context.CancelFunc
}

// RoundTrip implements http.RoundTripper.
func (l *slowLink) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Method == http.MethodGet {
		return l.w.transport.RoundTrip(req)
	}
	held, release := context.WithTimeout(context.Background(), maxDelay)
	defer release()
	write := &heldWrite{release: release}
	defer write.hasEnded.Store(true)
	if !l.first.CompareAndSwap(nil, write) {
		if first := l.first.Load(); !first.hasEnded.Load() && req.Header.Get(client.HeaderRetryAge) == "0" {
			l.w.copies.Add(1)
			first.release()
		}
		return l.w.transport.RoundTrip(req)
	}

	var resp *http.Response
	done := make(chan error, 1)
	l.w.attempts.Go(func() {
		var err error
		resp, err = l.deliver(req, held.Done())
		done <- err
	})
	select {
	case err := <-done:
		return resp, err
	case <-req.Context().Done():
		return nil, req.Context().Err()
	}
}

func (l *slowLink) deliver(req *http.Request, released <-chan struct{}) (*http.Response, error) {
	switch l.fault {
	case withCopy:
		<-released
	case lateRequest, lostResponse:
		<-time.After(l.delay)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := l.w.transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(resp.Body)
	if errors.Join(err, resp.Body.Close()) != nil || l.fault == lostResponse {
		return nil, io.ErrUnexpectedEOF
	}
	if l.fault == lateResponse {
		<-time.After(l.delay)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}
