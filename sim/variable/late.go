package variable

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/sim/oracle"
)

const (
	// lateKey is a set of counters in the keyspace Rules, and a plain value in LWW.
	lateKey = "late"
	// lateWriteTurns is the number of other writes for each write of lateKey.
	lateWriteTurns = 4
	// A key remembers the operations of 256 clients, and each UUID is a client. After the operations of
	// all fillers, only a receipt reveals a retry.
	fillers, operationsPerFiller = 66, 4
)

// lateRetries are writes that get one attempt during the faults, and their retry after hundreds of other
// writes. They have w=1, so that even an isolated node stores them.
type lateRetries struct {
	w      *Workload
	rng    *rand.Rand
	writes []*lateWrite
}

type lateWrite struct {
	*client
	request request
	// counter is the field to which only this write adds 1.
	counter      string
	sent         time.Time
	acknowledged bool
}

func (l *lateRetries) newClient(keyspace string) *client {
	return l.w.newClient(keyspace, lateKey, l.rng.Uint64())
}

func increment(c *client, counter string) request {
	body := encode(object{"add": object{"all.items." + counter: 1}})
	return request{Request: oracle.Request{Method: http.MethodPost, Body: body, IdempotencyKey: c.newUUID()}, label: "add to " + counter}
}

func overwrite(c *client, value string) request {
	return request{Request: oracle.Request{Method: http.MethodPut, Body: []byte(value), IdempotencyKey: c.newUUID()}, label: "put " + value}
}

// start makes the first attempt of a write. The caller must hold the gate.
func (l *lateRetries) start(ctx context.Context) {
	w := l.w
	wr := &lateWrite{counter: fmt.Sprint("c", len(l.writes)), sent: w.opts.Now()}
	if slices.Contains(w.opts.Plain, LWW) && oneIn(l.rng, 3) {
		wr.client = l.newClient(LWW)
		wr.request = overwrite(wr.client, wr.counter)
	} else {
		wr.client = l.newClient(Rules)
		wr.request = increment(wr.client, wr.counter)
	}
	wr.request.quorums, wr.request.batch = "w=1", oneIn(l.rng, 4)
	l.writes = append(l.writes, wr)
	w.writes.Go(func() { wr.acknowledged = succeeded(wr.sendOnce(ctx, wr.request)) })
}

// RetryLate makes hundreds of writes, retries those of Options.LateRetries, and checks that each counts once.
// It must follow Drain, and the replicas must have converged. Nodes keep receipts for receiptLifetime.
func (w *Workload) RetryLate(ctx context.Context, receiptLifetime time.Duration) {
	if w.late == nil {
		return
	}
	w.late.checkCounters(ctx, receiptLifetime)
	if slices.Contains(w.opts.Plain, LWW) {
		w.late.checkLastWrite(ctx, receiptLifetime)
	}
}

// retry repeats the writes of a keyspace whose receipts must still exist, and returns those that succeeded.
func (l *lateRetries) retry(ctx context.Context, keyspace string, receiptLifetime time.Duration) []*lateWrite {
	due := slicesx.Filter(l.writes, func(wr *lateWrite) bool {
		// If a PUT was not stored, its retry rightly replaces later ones.
		return wr.keyspace == keyspace && l.w.since(wr.sent) < receiptLifetime && (keyspace != LWW || wr.acknowledged)
	})
	var retries sync.WaitGroup
	for _, wr := range due {
		retries.Go(func() {
			wr.request.quorums = majorityQuorums
			wr.acknowledged = wr.mustSucceed(ctx, wr.request)
		})
	}
	retries.Wait()
	l.w.count(func(s *Stats) { s.LateRetries += len(due) })
	return slicesx.Filter(due, func(wr *lateWrite) bool { return wr.acknowledged })
}

// mustSucceed sends a write to a healthy cluster, and reports whether it was acknowledged.
func (c *client) mustSucceed(ctx context.Context, q request) bool {
	a := c.send(ctx, q)
	if !succeeded(a.Response) && !c.w.opts.MayConflict(c.keyspace) {
		c.violation(hasCause, "%s got %v", q.label, a)
	}
	return succeeded(a.Response)
}

// fill adds to a counter with more UUIDs than a key remembers, and reports whether all writes succeeded.
func (l *lateRetries) fill(ctx context.Context, counter string) bool {
	var failed atomic.Bool
	var writes sync.WaitGroup
	for range fillers {
		c := l.newClient(Rules)
		writes.Go(func() {
			for range operationsPerFiller {
				q := increment(c, counter)
				q.quorums = majorityQuorums
				if !c.mustSucceed(ctx, q) {
					failed.Store(true)
					return
				}
			}
		})
	}
	writes.Wait()
	return !failed.Load()
}

func (l *lateRetries) checkCounters(ctx context.Context, receiptLifetime time.Duration) {
	const others = "others"
	if !l.fill(ctx, others) {
		return
	}
	retried := l.retry(ctx, Rules, receiptLifetime)
	reader := l.newClient(Rules)
	a := reader.send(ctx, readRequest(majorityQuorums))
	var value struct{ All document }
	if json.Unmarshal(a.Body, &value) != nil || value.All.Items[others] != fillers*operationsPerFiller {
		reader.violation(countsOnce, "got %s after %d additions to %s", describe(a), fillers*operationsPerFiller, others)
		return
	}
	for _, wr := range retried {
		if n := value.All.Items[wr.counter]; n != 1 {
			wr.violation(countsOnce, "the addition to %s counts %d times", wr.counter, n)
			return
		}
	}
}

func (l *lateRetries) checkLastWrite(ctx context.Context, receiptLifetime time.Duration) {
	const last = "last"
	c := l.newClient(LWW)
	q := overwrite(c, last)
	q.quorums = majorityQuorums
	if !c.mustSucceed(ctx, q) {
		return
	}
	retried := l.retry(ctx, LWW, receiptLifetime)
	a := c.send(ctx, readRequest(majorityQuorums))
	if i := slices.IndexFunc(retried, func(wr *lateWrite) bool { return wr.counter == string(a.Body) }); i >= 0 {
		retried[i].violation(countsOnce, "the retry has replaced a later write")
	} else if string(a.Body) != last {
		c.violation(countsOnce, "got %s, want %s", describe(a), last)
	}
}
