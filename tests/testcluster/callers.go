package testcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
)

// CoalescedCalls is the metric that shows whether Callers coalesce.
const CoalescedCalls = "dynamo_http_coalesced_calls_total"

const callerCount = 64

// Callers share one client, so that their calls are coalesced, and keep a ledger of them. Each has a counter, to which
// it adds with operations and updates, and a key that it replaces with plain puts.
type Callers struct {
	cluster *Cluster
	client  *client.Client
	// sums has the rule "n: sum", and plain the policy lww.
	sums, plain string
	rounds      atomic.Int64
	ledgers     [callerCount]callerLedger
	stop        func()

	isAfterPreviousStops atomic.Bool
}

type callerLedger struct {
	// added and undecided count the additions.
	added, undecided int
	undecidedPuts    []undecidedPut
	err              error
}

type undecidedPut struct {
	err error
	// mayBeReset means that the put has started before AfterPreviousStops.
	mayBeReset bool
}

// StartCallers creates two keyspaces whose names begin with prefix, and calls the endpoints until Check.
func (c *Cluster) StartCallers(prefix string, endpoints ...string) *Callers {
	c.t.Helper()
	w := &Callers{cluster: c, sums: prefix + "-sums", plain: prefix + "-plain"}
	admin, ctx := c.Client(c.Nodes[0].ID), c.t.Context()
	_, errPlain := admin.CreateKeyspace(ctx, w.plain, schema.KeyspaceChange{Conflict: new("lww")})
	_, errSums := admin.CreateKeyspace(ctx, w.sums, schema.KeyspaceChange{Ancestors: new(true), MaxValueBytes: new(8192)})
	_, errUpload := admin.UploadResolver(ctx, w.sums, client.Upload{Rules: []byte("n: sum")})
	var err error
	w.client, err = client.New(client.Options{Endpoints: endpoints, Token: c.Token, TLS: c.TLS, RetryTimeout: Timeout})
	assert.OK(c.t, errors.Join(errPlain, errSums, errUpload, err))

	var isStopped atomic.Bool
	var wg sync.WaitGroup
	for i := range w.ledgers {
		wg.Go(func() {
			for l, round := &w.ledgers[i], 0; l.err == nil && !isStopped.Load(); round++ {
				l.err = w.runRound(ctx, l, fmt.Sprint("k", i), i+round)
				w.rounds.Add(1)
			}
		})
	}
	w.stop = func() {
		isStopped.Store(true)
		wg.Wait()
		w.client.Close()
	}
	c.t.Cleanup(w.stop)
	return w
}

func countOf(v client.Value) (int, error) {
	var value struct{ N int }
	if !v.Found {
		return 0, nil
	}
	err := json.Unmarshal(v.Bytes, &value)
	return value.N, err
}

func addOne(v client.Value) ([]byte, error) {
	n, err := countOf(v)
	return fmt.Appendf(nil, `{"n":%d}`, n+1), err
}

func (w *Callers) runRound(ctx context.Context, l *callerLedger, key string, round int) error {
	var err error
	switch round % 4 {
	case 0:
		_, err = w.client.Apply(ctx, w.sums, key, []byte(`{"add":{"n":1}}`), client.CallOptions{})
	case 1:
		_, err = w.client.Update(ctx, w.sums, key, addOne)
	case 2:
		// This caller gives up, which must not fail the others.
		impatient, giveUp := context.WithCancel(ctx)
		defer giveUp()
		defer time.AfterFunc(time.Duration(round%7)*time.Millisecond, giveUp).Stop()
		_, err = w.client.Apply(impatient, w.sums, key, []byte(`{"add":{"n":1}}`), client.CallOptions{})
		if errors.Is(err, context.Canceled) {
			if client.MaybeStored(err) {
				l.undecided++
			}
			return nil
		}
	default:
		return w.putAndGet(ctx, l, key, fmt.Sprint(key, " ", round))
	}
	l.added++
	return err
}

func (w *Callers) putAndGet(ctx context.Context, l *callerLedger, key, value string) error {
	key = fmt.Sprint(key, "-", len(l.undecidedPuts)) // such a put may still replace the value
	mayBeReset := !w.isAfterPreviousStops.Load()
	if _, err := w.client.Put(ctx, w.plain, key, []byte(value), client.CallOptions{Strict: true}); client.MaybeStored(err) {
		l.undecidedPuts = append(l.undecidedPuts, undecidedPut{err, mayBeReset})
		return nil
	} else if err != nil {
		return err
	}
	v, err := w.client.Get(ctx, w.plain, key, client.CallOptions{Strict: true})
	if err == nil && string(v.Bytes) != value {
		return fmt.Errorf("got %q after a put of %q", v.Bytes, value)
	}
	return err
}

// Continue waits until the callers have made some more calls.
func (w *Callers) Continue() {
	w.cluster.t.Helper()
	goal := w.rounds.Load() + 8*callerCount
	Eventually(w.cluster.t, "further calls", func() error {
		if missing := goal - w.rounds.Load(); missing > 0 {
			return fmt.Errorf("%d are missing", missing)
		}
		return nil
	})
}

// AwaitCoalescing waits until a node has got further calls in coalesced requests.
func (c *Cluster) AwaitCoalescing(id string) {
	c.t.Helper()
	goal := c.Metric(id, CoalescedCalls) + 2*callerCount
	Eventually(c.t, "coalesced calls on "+id, func() error {
		if missing := goal - c.Metric(id, CoalescedCalls); missing > 0 {
			return fmt.Errorf("%v are missing", missing)
		}
		return nil
	})
}

// Check stops the callers, and fails the test if a call has failed, or an addition has not counted once. Only a plain
// put may be undecided, as after the kill of its node. Check returns the number of those.
func (w *Callers) Check() (undecidedPuts int) {
	t := w.cluster.t
	t.Helper()
	w.stop()
	for i, l := range w.ledgers {
		v, err := w.client.Get(t.Context(), w.sums, fmt.Sprint("k", i), client.CallOptions{R: "all"})
		n, decodeErr := countOf(v)
		if err = errors.Join(l.err, err, decodeErr); err != nil || n < l.added || n > l.added+l.undecided {
			t.Errorf("caller %d has the count %d after %d additions and %d that it has given up; error %v", i, n, l.added, l.undecided, err)
		}
		undecidedPuts += len(l.undecidedPuts)
	}
	t.Logf("%d rounds, with %d undecided puts", w.rounds.Load(), undecidedPuts)
	return undecidedPuts
}

// AfterPreviousStops records that the last shutdown of a 0.16 node is over. Such a node closes its listener without
// serving the listen backlog, which resets those connections.
func (w *Callers) AfterPreviousStops() { w.isAfterPreviousStops.Store(true) }

// CheckAfterGracefulStops is Check for a test in which no node has crashed. A put may then be undecided only because of
// a reset before AfterPreviousStops.
func (w *Callers) CheckAfterGracefulStops() {
	w.cluster.t.Helper()
	w.Check()
	for i := range w.ledgers {
		for _, put := range w.ledgers[i].undecidedPuts {
			if !put.mayBeReset || !errors.Is(put.err, syscall.ECONNRESET) {
				w.cluster.t.Errorf("a put is undecided: %v", put.err)
			}
		}
	}
}
