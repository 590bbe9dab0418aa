package oracle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/jobs"
)

// The promises that OldKeys checks in addition to those of the workload.
const (
	KeepsHistory  = "earlier values stay readable"
	KeepsReceipts = "receipts are kept"
)

const (
	// burstWrites is more than the 32 superseded versions that a stored object holds. The versions
	// from before such a burst are therefore only in the version logs.
	burstWrites = 36
	// stampSlack separates the time of an earlier value from the timestamps of the writes around it.
	stampSlack = 100 * time.Millisecond
	// maxKeyNames limits the search for keys with equal primaries.
	maxKeyNames = 10_000
)

// OldKeys are side keys that live as long as the run, so that they become older than the version log.
// They have the same primaries. One stays busy while the cluster ages, and the others are idle.
//
// Unlike the workload's clients, they get requests only when a method is called, because the caller
// must place those between its faults. The methods are not safe for concurrent use. [Workload.Finish]
// checks the final values.
type OldKeys struct {
	w    *Workload
	opts OldKeyOptions
	c    *client
	// all holds the busy key first.
	all []*sideKey
	// earlier is nil until RecordHistory has succeeded.
	earlier *earlierValue
	// retries are the operations that RetryLate repeats.
	retries []sentOperation
}

// OldKeyOptions configure OldKeys. All fields are required.
type OldKeyOptions struct {
	// Now returns the time on the nodes' clocks, when those are correct.
	Now func() time.Time
	// HistoryLifetime is how long the store must keep earlier values and accept contexts, and
	// ReceiptLifetime how long it must keep receipts. Both must leave time for a request.
	HistoryLifetime, ReceiptLifetime time.Duration
	// SettleAfter is the age beyond which a retry must be recognized or refused.
	SettleAfter time.Duration
}

// earlierValue is a value of the busy key that only the version logs still have.
type earlierValue struct {
	sideDocument
	// at is a time at which the key had the value.
	at time.Time
	// reads are unused reads of the value, for late writes.
	reads []*sideSnapshot
	// idempotencyKey belongs to an operation that was acknowledged after at. It may be empty.
	idempotencyKey string
}

// NewOldKeys creates the keys. Call it after Setup and before Run, on a healthy cluster.
func (w *Workload) NewOldKeys(ctx context.Context, opts OldKeyOptions) (*OldKeys, error) {
	// The client has its own channel, so that Pause does not hold it back.
	o := &OldKeys{w: w, opts: opts, c: w.newClient(w.opts.Clients+1+int(old), Mix{}, make(chan struct{}, 1))}
	// The busy key and the first idle key have versions in the log. The last key has only one version.
	initialWrites := []int{burstWrites, burstWrites, 1}
	var first []string
	for i := 0; len(o.all) < len(initialWrites); i++ {
		if i == maxKeyNames {
			return nil, errors.New("oracle: found too few keys with equal primaries")
		}
		name := fmt.Sprint(old, "-", i)
		primaries, err := o.primariesOf(ctx, name)
		if err != nil {
			return nil, err
		}
		if first == nil {
			first = primaries
		}
		if slices.Equal(primaries, first) {
			o.all = append(o.all, &sideKey{name: name, kind: old})
		}
	}
	for i, k := range o.all {
		o.retryNextEntry(k)
		o.addEntries(ctx, k, initialWrites[i])
	}
	w.sideKeys[old] = o.all
	w.count(func(s *Stats) { s.SideKeys += len(o.all) })
	return o, nil
}

// Primaries returns the sorted IDs of the busy key's primaries. A membership change can give the idle
// keys other ones.
func (o *OldKeys) Primaries(ctx context.Context) ([]string, error) {
	return o.primariesOf(ctx, o.all[0].name)
}

func (o *OldKeys) primariesOf(ctx context.Context, key string) ([]string, error) {
	const replicas = 3
	q := Request{Method: http.MethodGet, Path: "/v1/cluster/ring?keyspace=" + Keyspace + "&key=" + key}
	r := q.Send(ctx, o.w.opts.Transport, o.c.host())
	var ring struct {
		Nodes []string `json:"preference_list"`
	}
	if r.Status != http.StatusOK || json.Unmarshal(r.Body, &ring) != nil {
		return nil, fmt.Errorf("oracle: GET %s: %v", q.Path, r)
	}
	return slices.Sorted(slices.Values(ring.Nodes[:min(replicas, len(ring.Nodes))])), nil
}

// WriteBusyKey sends an operation to the busy key.
func (o *OldKeys) WriteBusyKey(ctx context.Context) { o.addEntries(ctx, o.all[0], 1) }

// WriteVia sends an operation to every key through a host, and returns how many were acknowledged. It
// stops repeating them when ctx is done.
func (o *OldKeys) WriteVia(ctx context.Context, host string) int {
	o.c.pinned = host
	defer func() { o.c.pinned = "" }()
	acknowledged := make([][]string, len(o.all))
	var wg sync.WaitGroup
	for i, k := range o.all {
		wg.Go(func() { acknowledged[i] = o.addEntries(ctx, k, 1) })
	}
	wg.Wait()
	return len(slices.Concat(acknowledged...))
}

// addition returns the operation that adds entry n to a key.
func (o *OldKeys) addition(k *sideKey, n int) Request {
	operation := map[string]any{"add": map[string]int{"count": 1, fmt.Sprint("stock.", n): 1}}
	if padding := o.w.ledger.padding; padding != "" {
		operation["insert"] = map[string][]string{"items": {padding}} // each time, because a PUT drops it
	}
	return Request{Method: http.MethodPost, IdempotencyKey: fmt.Sprintf("%s-entry-%d", k.name, n), Body: encode(operation)}
}

// addEntries sends count concurrent operations, each of which adds an entry. It returns the idempotency
// keys of the acknowledged ones.
func (o *OldKeys) addEntries(ctx context.Context, k *sideKey, count int) (keys []string) {
	first := len(k.entries) + 1
	requests, results := make([]Request, count), make([]writeResult, count)
	var wg sync.WaitGroup
	for i := range count {
		n := k.add(&entry{})
		requests[i] = o.addition(k, n)
		c := o.w.newClient(o.c.id+n, Mix{}, make(chan struct{}, 1))
		c.pinned = o.c.pinned
		wg.Go(func() { results[i] = c.write(ctx, fmt.Sprint(k.name, " +", n), basis{key: k.name}, requests[i]) })
	}
	wg.Wait()
	for i, r := range results {
		k.entry(first + i).added = r.outcome
		k.log = append(k.log, r.log...)
		if r.outcome == acknowledged {
			keys = append(keys, requests[i].IdempotencyKey)
		}
	}
	o.w.count(func(s *Stats) { s.SideWrites += len(keys) })
	return keys
}

// RecordHistory reads the busy key, and then writes it until the value that it read is only in the
// version logs. It prepares for that many calls of CheckHistory. The replicas must have converged.
func (o *OldKeys) RecordHistory(ctx context.Context, checks int) {
	o.earlier = nil
	k, e := o.all[0], &earlierValue{}
	for range checks {
		s := o.c.readSideKey(ctx, k, true)
		if s == nil || s.resolved() {
			return // readSideKey has reported it, unless a fault explains it.
		}
		e.sideDocument, e.reads = s.sideDocument, append(e.reads, s)
	}
	jobs.Pause(ctx, stampSlack)
	e.at = o.opts.Now()
	jobs.Pause(ctx, stampSlack)
	if keys := o.addEntries(ctx, k, burstWrites); len(keys) > 0 {
		e.idempotencyKey = keys[0]
	}
	o.earlier = e
}

// CheckHistory checks that the store still has what RecordHistory left in its version logs and receipts,
// as far as that is young enough. All nodes must be up, and their clocks correct.
func (o *OldKeys) CheckHistory(ctx context.Context) {
	e := o.earlier
	if e == nil || o.w.opts.MayConflict() {
		return
	}
	o.checkValueAt(ctx, e)
	o.checkReceipt(ctx, e)
	if len(e.reads) == 0 {
		return
	}
	// The late write needs the earlier value as its base, so the store must not answer 409.
	s := e.reads[0]
	e.reads = e.reads[1:]
	if o.w.opts.Elapsed()-s.at < o.opts.HistoryLifetime {
		o.c.putEntry(ctx, o.all[0], s, forever)
	}
}

func (o *OldKeys) checkValueAt(ctx context.Context, e *earlierValue) {
	k := o.all[0]
	query := url.Values{"at": {e.at.UTC().Format(time.RFC3339Nano)}}
	q := Request{Method: http.MethodGet, Path: "/v1/history/" + Keyspace + "/" + k.name + "?" + query.Encode()}
	r, sent := o.sendBefore(ctx, q, e.at.Add(o.opts.HistoryLifetime))
	if !sent {
		return
	}
	o.w.count(func(s *Stats) { s.EarlierValues++ })
	var got sideDocument
	usedFallbacks := r.Inexact == "partial" && !o.w.opts.Healthy()
	switch {
	case r.Status != http.StatusOK || (r.Inexact != "" && !usedFallbacks):
		o.w.violation(KeepsHistory, "%s %v ago: %v %s", k.name, o.opts.Now().Sub(e.at), r, r.Inexact)
	case json.Unmarshal(r.Body, &got) != nil || got.Count != e.Count || !maps.Equal(got.Stock, e.Stock):
		o.w.violation(KeepsHistory, "%s %v ago is %s, want %s", k.name, o.opts.Now().Sub(e.at), r.Body, encode(e.sideDocument))
	}
}

// checkReceipt reuses an idempotency key for another operation. Only the receipt reveals that: the key
// itself remembers idempotency keys without their requests, and would answer that this is a retry.
func (o *OldKeys) checkReceipt(ctx context.Context, e *earlierValue) {
	if e.idempotencyKey == "" {
		return
	}
	q := Request{
		Method: http.MethodPost, Path: "/v1/kv/" + Keyspace + "/" + o.all[0].name,
		IdempotencyKey: e.idempotencyKey, Body: []byte(`{"add":{"count":0}}`),
	}
	r, sent := o.sendBefore(ctx, q, e.at.Add(o.opts.ReceiptLifetime))
	if sent && r.Code != "idempotency_key_reused" {
		o.w.violation(KeepsReceipts, "another operation with the key %s from %v ago: %v", e.idempotencyKey, o.opts.Now().Sub(e.at), r)
	}
}

// sendBefore sends a request to a random host, and repeats it while the host is unavailable. It returns
// false if the deadline passes before there is an answer.
func (o *OldKeys) sendBefore(ctx context.Context, q Request, deadline time.Time) (Response, bool) {
	for o.opts.Now().Before(deadline) {
		host := o.c.host()
		r := q.Send(ctx, o.w.opts.Transport, host)
		if o.w.opts.Trace != nil {
			o.w.opts.Trace(fmt.Sprintf("%.3fs %s %s via %s: %v", o.w.opts.Elapsed().Seconds(), q.Method, q.Path, host, r))
		}
		if r.Status != 0 && r.Status != http.StatusServiceUnavailable {
			return r, o.opts.Now().Before(deadline)
		}
		if !jobs.Pause(ctx, 200*time.Millisecond) {
			break
		}
	}
	return Response{}, false
}
