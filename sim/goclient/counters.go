package goclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
)

// Counters checks early copies on keys that are never reset, and so also those of CompareAndSet without exact merges.
// Every call adds 1. A change that counts twice, or a winner that is told 412, leaves a counter too high.
type Counters struct {
	transport http.RoundTripper
	hosts     func() []string
	counters  []*counter
	copies    atomic.Int64
}

type counter struct {
	// key names the kind of write.
	keyspace, key         string
	acknowledged, unknown atomic.Int64
}

// NewCounters returns counters at 0. hosts returns the HTTP addresses of the members.
func NewCounters(transport http.RoundTripper, hosts func() []string) *Counters {
	return &Counters{transport: transport, hosts: hosts, counters: []*counter{
		{keyspace: Sums, key: "apply"},
		{keyspace: Sums, key: "update"},
		{keyspace: Sums, key: "swap"},
		{keyspace: Plain, key: "swap"},
	}}
}

// Run writes until ctx ends, and then waits for all attempts.
func (w *Counters) Run(ctx context.Context, seed uint64) {
	var writers sync.WaitGroup
	for i := range writersPerCounter * len(w.counters) {
		writers.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			for ctx.Err() == nil {
				w.increment(context.WithoutCancel(ctx), w.counters[i%len(w.counters)], random)
				select {
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
	writers.Wait()
}

// increment uses a new client, which has not got used to the delays and has its whole budget.
func (w *Counters) increment(ctx context.Context, k *counter, faults *rand.Rand) {
	l, err := connect(w.transport, w.hosts(), faults)
	if err != nil {
		return // no member is left
	}
	defer func() { w.copies.Add(int64(l.Close().Copies)) }()
	c := l.client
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
func (w *Counters) Check(ctx context.Context) (summary string, err error) {
	l, err := connect(w.transport, w.hosts(), nil)
	if err != nil {
		return "", err
	}
	defer l.Close()
	var failures []error
	if w.copies.Load() == 0 {
		failures = append(failures, errors.New("no write got an early copy"))
	}
	summary = fmt.Sprintf("%d early copies", w.copies.Load())
	for _, k := range w.counters {
		v, readErr := l.client.Get(ctx, k.keyspace, k.key, client.CallOptions{R: "all"})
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
