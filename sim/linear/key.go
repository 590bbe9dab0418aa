package linear

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/bits"
	"net/http"
	"slices"
	"strings"
	"sync"

	"dynamo/sim/oracle"
)

// maxWrites keeps the values of a key below 2^53, which JSON represents exactly.
const maxWrites = 52

// value is a set of writes. The zero value stands for an absent key.
type value uint64

// String lists the writes, such as "w0+w3".
func (v value) String() string {
	if v == 0 {
		return "nothing"
	}
	var names []string
	for ; v != 0; v &= v - 1 {
		names = append(names, fmt.Sprint("w", bits.TrailingZeros64(uint64(v))))
	}
	return strings.Join(names, "+")
}

// Version is a state of a key, as a client has seen it. The zero value is an absent key.
type Version struct {
	value         value
	etag, context string
}

// Exists reports whether the version has a value and an ETag that names it.
func (v Version) Exists() bool { return v.value != 0 && v.etag != "" }

// Key is a key that gets only conditional writes, and its history. It is safe for concurrent use.
type Key struct {
	w              *Workload
	Keyspace, Name string
	mu             struct {
		sync.Mutex
		history
		// values holds the value of each ETag.
		values map[string]value
		lines  []string
		// reported is set by the first violation, because later ones usually follow from it.
		reported bool
	}
}

// NewKey returns a key that has never been written.
func (w *Workload) NewKey(keyspace, name string) *Key {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.newKeyLocked(keyspace, name)
}

func (w *Workload) newKeyLocked(keyspace, name string) *Key {
	k := &Key{w: w, Keyspace: keyspace, Name: name}
	k.mu.values = map[string]value{}
	w.mu.keys = append(w.mu.keys, k)
	return k
}

// String returns keyspace/key.
func (k *Key) String() string { return k.Keyspace + "/" + k.Name }

// Write is a conditional write that has a Key. Its attempts share an idempotency key.
type Write struct {
	key     *Key
	request oracle.Request
	*write
}

// Put returns a write that succeeds only if the key is still in state v: with If-Match, or with
// If-None-Match if v is absent.
func (k *Key) Put(v Version) *Write { return k.newWrite(put, v) }

// Delete returns a delete with the If-Match of v, which must exist.
func (k *Key) Delete(v Version) *Write { return k.newWrite(remove, v) }

// Overwrite returns a put with "If-Match: *".
func (k *Key) Overwrite() *Write { return k.newWrite(overwrite, Version{}) }

// Add returns an operation with "If-Match: *". It needs the keyspace Exact.
func (k *Key) Add() *Write { return k.newWrite(add, Version{}) }

// Outdated returns a put whose If-Match never holds.
func (k *Key) Outdated() *Write {
	return k.Put(Version{value: 1 << maxWrites, etag: `"000000000000000000000000"`})
}

func (k *Key) newWrite(a action, v Version) *Write {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.mu.writes) == maxWrites {
		panic(fmt.Sprintf("linear: %v has too many writes", k))
	}
	w := &write{id: len(k.mu.writes), action: a, expects: v.value, ifMatch: v.etag}
	k.mu.writes = append(k.mu.writes, w)
	id := sha256.Sum256(fmt.Append(nil, k.w.opts.Seed, k, w.id))
	q := oracle.Request{
		Method: http.MethodPut, Path: "/v1/kv/" + k.String() + k.w.opts.Query, IfMatch: v.etag, Context: v.context,
		IdempotencyKey: fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16]),
		Body:           fmt.Appendf(nil, `{"n":%d}`, w.result(v.value)),
	}
	switch {
	case a == remove:
		q.Method, q.Body = http.MethodDelete, nil
	case a == add:
		q.Method, q.IfMatch, q.Body = http.MethodPost, "*", fmt.Appendf(nil, `{"add":{"n":%d}}`, w.bit())
	case a == overwrite:
		q.IfMatch = "*"
	case v.value == 0:
		q.IfMatch, q.IfNoneMatch = "", "*"
	}
	return &Write{k, q, w}
}

// WithTTL makes the value of a put expire after LeaseTTL. It returns w, which must not have been sent.
func (w *Write) WithTTL() *Write {
	w.key.mu.Lock()
	defer w.key.mu.Unlock()
	w.expires, w.request.TTL = true, LeaseTTL.String()
	return w
}

// WithoutIdempotencyKey returns w, which can then be sent only once.
func (w *Write) WithoutIdempotencyKey() *Write {
	w.request.IdempotencyKey = ""
	return w
}

// WithoutCondition returns w as a plain write with the context of its version. The history still treats
// it as conditional, so the caller must know that the version is current and no write is undecided.
func (w *Write) WithoutCondition() *Write {
	w.request.IfMatch, w.request.IfNoneMatch = "", ""
	if w.key.Keyspace == LWW {
		w.request.Context = "" // it would be a condition too
	}
	return w.WithoutIdempotencyKey()
}

// Send makes one attempt through a host. After a successful put, it also returns the new version.
func (w *Write) Send(ctx context.Context, host string) (Outcome, Version) {
	k := w.key
	e := k.send(ctx, host, w.request)
	r := e.response
	a := attempt{interval: e.interval, replayed: r.Replayed}
	switch {
	case succeeded(r):
		a.outcome = Acknowledged
	case r.MaybeStored:
		a.outcome = Undecided
	case r.Status == http.StatusPreconditionFailed:
		a.outcome = Rejected
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.logLocked(e, w.write.String())
	if a.applied() && slices.ContainsFunc(w.attempts, attempt.applied) {
		k.violationLocked(Once, "two attempts of w%d succeeded, and neither is marked as a replay", w.id)
	}
	w.attempts = append(w.attempts, a)
	if !a.outcome.Decided() {
		k.checkErrorLocked(e)
	} else if r.Inexact != "" {
		k.violationLocked(OneWinner, "the answer to w%d has X-Dynamo-Inexact: %s", w.id, r.Inexact)
	}
	if a.outcome != Acknowledged || w.action == remove || w.action == add {
		return a.outcome, Version{}
	}
	v := Version{value: w.result(w.expects), etag: r.ETag}
	w.etag = r.ETag
	k.checkETagLocked(v)
	return a.outcome, v
}

// Read reads the key through a host. The version may be outdated.
func (k *Key) Read(ctx context.Context, host string) (v Version, ok bool) {
	return k.read(ctx, host, false)
}

// read is like Read. If current is set, it asks all replicas and the history requires the latest value.
func (k *Key) read(ctx context.Context, host string, current bool) (v Version, ok bool) {
	q := oracle.Request{Method: http.MethodGet, Path: "/v1/kv/" + k.String()}
	if current {
		q.Path += "?r=all&sloppy=false"
	}
	e := k.send(ctx, host, q)
	r := e.response
	var document struct{ N value }
	malformed := r.Status == http.StatusOK && (json.Unmarshal(r.Body, &document) != nil || document.N == 0)
	v = Version{document.N, r.ETag, r.Context}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.logLocked(e, "read of "+v.value.String())
	switch {
	case malformed || v.value>>len(k.mu.writes) != 0:
		k.violationLocked(OneWinner, "a read returned %.100q, which no client wrote", r.Body)
	case r.Status == http.StatusMultipleChoices:
		k.violationLocked(OneWinner, "a read returned siblings: %.400s", r.Body)
	case r.Status == http.StatusOK, r.Status == http.StatusNotFound && r.Code == "not_found":
		k.mu.reads = append(k.mu.reads, read{e.interval, v.value, current})
		k.checkETagLocked(v)
		return v, true
	default:
		k.checkErrorLocked(e)
	}
	return Version{}, false
}

// finish ends the history. A rejected write leaves no other write undecided, so the read after it must
// return the latest value, and a write with that value's ETag must succeed unless it expires.
func (k *Key) finish(ctx context.Context, host string) {
	var v Version
	barrier := k.Outdated()
	ok := barrier.decide(ctx, host) && eventually(ctx, func() (ok bool) {
		v, ok = k.read(ctx, host, true)
		return ok
	})
	v.context = ""
	if !ok || !k.Put(v).decide(ctx, host) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.violationLocked(Available, "requests via %s keep failing although all members are up", host)
	}
}

// decide repeats a write until it succeeds or gets 412, and reports whether it has.
func (w *Write) decide(ctx context.Context, host string) bool {
	return eventually(ctx, func() bool {
		outcome, _ := w.Send(ctx, host)
		return outcome.Decided()
	})
}

// Check reports a violation if the history is not linearizable. No request may be in progress.
func (k *Key) Check() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.reported {
		return
	}
	if err := k.mu.check(k.w.opts.NoLateRequests); err != nil {
		k.violationLocked(OneWinner, "%v", err)
	}
}

// exchange is one request and its response.
type exchange struct {
	interval
	host     string
	request  oracle.Request
	response oracle.Response
	// stable is the result of Options.Stable both before and after the request.
	stable bool
}

func (k *Key) send(ctx context.Context, host string, q oracle.Request) exchange {
	o := &k.w.opts
	e := exchange{host: host, request: q, stable: o.Stable()}
	e.start = o.Elapsed()
	e.response = q.Send(ctx, o.Transport, host)
	e.end, e.stable = o.Elapsed(), e.stable && o.Stable()
	return e
}

func (k *Key) logLocked(e exchange, what string) {
	line := fmt.Sprintf("%8.3fs to %.3fs %s via %s: %v %.9s", e.start.Seconds(), e.end.Seconds(), what, e.host, e.response, e.response.ETag)
	k.mu.lines = append(k.mu.lines, line)
	if k.w.opts.Trace != nil {
		k.w.opts.Trace(k.String() + " " + line)
	}
}

// checkErrorLocked checks that a failed request has a cause.
func (k *Key) checkErrorLocked(e exchange) {
	permitted := false
	switch e.response.Code {
	case "no_response", "quorum_unmet", "history_unreachable", "not_ready", "overloaded", "disk_full", "keyspace_unknown":
		permitted = !e.stable
	case "bad_context": // It expires during a long pause.
		permitted = !e.stable && e.request.Context != ""
	case "internal":
		permitted = !e.stable && k.w.opts.DamagedDisks
	}
	if !permitted {
		k.violationLocked(Available, "%s via %s at %.3fs: %v", e.request.Method, e.host, e.start.Seconds(), e.response)
	}
}

// checkETagLocked checks that an ETag names one value. A client that got another value's ETag for its
// write would release a lock that it no longer holds.
func (k *Key) checkETagLocked(v Version) {
	if !v.Exists() {
		return
	}
	if was, ok := k.mu.values[v.etag]; ok && was != v.value {
		k.violationLocked(OneWinner, "the ETag %s names both %v and %v", v.etag, was, v.value)
	}
	k.mu.values[v.etag] = v.value
}

// violationLocked reports the key's first violation, followed by its requests.
func (k *Key) violationLocked(promise, format string, args ...any) {
	if !k.mu.reported {
		k.mu.reported = true
		lines := slices.Sorted(slices.Values(k.mu.lines))
		k.w.opts.Violation(promise, k.String(), fmt.Sprintf(format, args...)+"\n"+strings.Join(lines, "\n"))
	}
}

// load returns the number of writes, and of those that are undecided.
func (k *Key) load() (writes, undecided int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.mu.writes {
		if w.outcome() == Undecided {
			undecided++
		}
	}
	return len(k.mu.writes), undecided
}

func (k *Key) count(s *Stats) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s.Keys++
	s.Reads += len(k.mu.reads)
	counters := [...]*int{Failed: &s.Failed, Undecided: &s.Undecided, Rejected: &s.Rejected, Acknowledged: &s.Acknowledged}
	for _, w := range k.mu.writes {
		*counters[w.outcome()]++
		for _, a := range w.attempts {
			if a.replayed {
				s.Replayed++
			}
		}
	}
}
