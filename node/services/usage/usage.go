// Package usage counts what each keyspace uses of a node: requests, merge time and stored bytes. A [Tracker]
// provides these figures for the node's metrics, and collects them from all members for the console.
package usage

import (
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// estimateLifetime is how long an estimate of a keyspace's size is reused. It takes one lookup in the
// database for each partition.
const estimateLifetime = 10 * time.Second

// Tracker has counters for the keyspaces that exist, so clients cannot make it grow by inventing names.
// All exported fields are required. It is safe for concurrent use.
type Tracker struct {
	View      func() *cluster.View
	Transport peer.Transport
	// Bytes returns the stored bytes of a keyspace, given its ID.
	Bytes func(keyspace uint64) store.KeyspaceBytes
	// StartCount makes Bytes exact for a keyspace, in the background.
	StartCount func(cluster.Keyspace)
	Now        func() time.Time

	// keyspaces maps the ID of a keyspace to its *counters.
	keyspaces sync.Map
}

// counters is the usage of one generation of a keyspace.
type counters struct {
	requests                           [kinds]atomic.Uint64
	batchLines                         atomic.Uint64
	overloaded, overQuota, otherErrors atomic.Uint64
	receivedBytes, sentBytes           atomic.Uint64
	// requestMicros would overflow within months in nanoseconds, because thousands of requests may wait at once.
	requestMicros atomic.Int64
	mergeNanos    atomic.Int64
	mergeFailures atomic.Uint64
	estimate      atomic.Pointer[estimate]
}

// estimate is a size that the store has estimated, and when it did so.
type estimate struct {
	bytes store.KeyspaceBytes
	at    time.Time
}

// Kind classifies requests.
type Kind int

// Kinds of requests.
const (
	Read Kind = iota
	Write
	Batch
	kinds
)

// Request describes a completed request.
type Request struct {
	Kind Kind
	// Lines is the number of lines of a batch.
	Lines                    int
	Duration                 time.Duration
	ReceivedBytes, SentBytes int
	// Failure is the error code if the status was 5xx, and empty otherwise.
	Failure problem.Code
}

// CountRequest adds a request to a keyspace, if that exists.
func (t *Tracker) CountRequest(keyspace string, r Request) {
	ks, ok := t.View().Keyspace(keyspace)
	if !ok {
		return
	}
	c := t.countersOf(ks)
	c.requests[r.Kind].Add(1)
	c.batchLines.Add(uint64(r.Lines))
	c.requestMicros.Add(max(0, r.Duration.Microseconds())) // the wall clock may have stepped back
	c.receivedBytes.Add(uint64(r.ReceivedBytes))
	c.sentBytes.Add(uint64(r.SentBytes))
	switch r.Failure {
	case "":
	case problem.Overloaded:
		c.overloaded.Add(1)
	case problem.QuotaExceeded:
		c.overQuota.Add(1)
	default:
		c.otherErrors.Add(1)
	}
}

// CountMerge adds the time of a resolver call to a keyspace, if that exists.
func (t *Tracker) CountMerge(keyspace string, took time.Duration) {
	if ks, ok := t.View().Keyspace(keyspace); ok {
		t.countersOf(ks).mergeNanos.Add(max(0, took.Nanoseconds()))
	}
}

// CountMergeFailure adds a failed merge to a keyspace, if that exists.
func (t *Tracker) CountMergeFailure(keyspace string) {
	if ks, ok := t.View().Keyspace(keyspace); ok {
		t.countersOf(ks).mergeFailures.Add(1)
	}
}

func (t *Tracker) countersOf(ks cluster.Keyspace) *counters {
	if c, ok := t.keyspaces.Load(ks.ID()); ok {
		return c.(*counters)
	}
	// Keyspaces may come and go on a node whose metrics nobody reads.
	t.removeDropped()
	return t.addCounters(ks)
}

// addCounters returns the counters of a keyspace, and creates them if there are none.
func (t *Tracker) addCounters(ks cluster.Keyspace) *counters {
	c, _ := t.keyspaces.LoadOrStore(ks.ID(), &counters{})
	return c.(*counters)
}

// removeDropped removes the counters of keyspaces that no longer exist.
func (t *Tracker) removeDropped() {
	for id := range t.keyspaces.Range {
		// Read the view anew, because the keyspace may have been created during the loop.
		if _, ok := t.View().KeyspaceByID(id.(uint64)); !ok {
			t.keyspaces.Delete(id)
		}
	}
}

// Local returns the usage of all keyspaces on this node, sorted by name.
func (t *Tracker) Local() []schema.KeyspaceUsage {
	t.removeDropped()
	keyspaces := t.View().Keyspaces()
	out := make([]schema.KeyspaceUsage, len(keyspaces))
	for i, ks := range keyspaces {
		c := t.addCounters(ks)
		size := t.sizeOf(ks, c)
		out[i] = schema.KeyspaceUsage{
			Name:           ks.Name,
			Generation:     ks.Generation,
			Reads:          c.requests[Read].Load(),
			Writes:         c.requests[Write].Load(),
			Batches:        c.requests[Batch].Load(),
			BatchLines:     c.batchLines.Load(),
			Overloaded:     c.overloaded.Load(),
			OverQuota:      c.overQuota.Load(),
			OtherErrors:    c.otherErrors.Load(),
			RequestSeconds: float64(c.requestMicros.Load()) / 1e6,
			ReceivedBytes:  c.receivedBytes.Load(),
			SentBytes:      c.sentBytes.Load(),
			MergeSeconds:   time.Duration(c.mergeNanos.Load()).Seconds(),
			MergeFailures:  c.mergeFailures.Load(),
			StoredBytes:    size.Live,
			Estimated:      size.Estimated,
			MaxBytes:       ks.MaxBytes,
			HistoryBytes:   size.History,
		}
	}
	return out
}

// sizeOf returns the stored bytes of a keyspace.
func (t *Tracker) sizeOf(ks cluster.Keyspace, c *counters) store.KeyspaceBytes {
	now := t.Now()
	// An estimate is the compressed size, which may be a small part of what max_bytes limits. So a keyspace
	// with a limit is counted, as it would be for its next write, and its estimate is not reused.
	hasLimit := ks.MaxBytes > 0
	if e := c.estimate.Load(); e != nil && !hasLimit && now.Sub(e.at).Abs() < estimateLifetime {
		return e.bytes
	}
	size := t.Bytes(ks.ID())
	switch {
	case size.Estimated && hasLimit:
		t.StartCount(ks)
	case size.Estimated:
		c.estimate.Store(&estimate{size, now})
	}
	return size
}
