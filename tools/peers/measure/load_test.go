package measure

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// fakeConn answers each request with err after a delay.
type fakeConn struct {
	latency func() time.Duration
	err     error
}

func (c fakeConn) put(context.Context, entry) error      { time.Sleep(c.latency()); return c.err }
func (c fakeConn) get(context.Context, string) error     { time.Sleep(c.latency()); return c.err }
func (c fakeConn) putAll(context.Context, []entry) error { time.Sleep(c.latency()); return c.err }
func (c fakeConn) close()                                {}

func write(ctx context.Context, c *client) (bool, error) {
	return false, c.put(ctx, entry{})
}

func clientsOf(conns ...conn) (clients []*client) {
	for i, c := range conns {
		clients = append(clients, newClient(i, c))
	}
	return clients
}

func steady(d time.Duration) func() time.Duration { return func() time.Duration { return d } }

func TestClosedLoopWaitsForAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeConn{latency: steady(10 * time.Millisecond)}
		got := closedLoop(t.Context(), clientsOf(c, c, c), time.Second, write)
		if got.ops() != 300 || got.perSecond() != 300 {
			t.Errorf("got %d requests at %v/s, want 300 at 300/s", got.ops(), got.perSecond())
		}
	})
}

func TestFailedRequestsAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		got := closedLoop(t.Context(), clientsOf(fakeConn{latency: steady(0), err: broken}), time.Second, write)
		if got.ops() != 0 || got.failed != 100 || !errors.Is(got.err, broken) {
			t.Errorf("%d succeeded, %d failed with %v; want 0 and 100 with %v", got.ops(), got.failed, got.err, broken)
		}
	})
}

func TestOpenLoopKeepsTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeConn{latency: steady(10 * time.Millisecond)}
		got := openLoop(t.Context(), clientsOf(c, c, c, c), 200, time.Second, write)
		if got.ops() != 200 {
			t.Errorf("got %d requests, want 200", got.ops())
		}
		f := figures{}
		f.latencies(got.writes, writeP50, writeP99, writeP999)
		if f[writeP50] != 10_000 || f[writeP999] != 10_000 {
			t.Errorf("latencies = %v, want 10 ms", f)
		}
	})
}

// The only client stalls for 500 ms at 100 requests per second. A closed loop would record one slow
// request; the open loop must record 50 of 100 as delayed.
func TestOpenLoopCountsTheWaitForAStalledStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stalled := false
		c := fakeConn{latency: func() time.Duration {
			if !stalled {
				stalled = true
				return 500 * time.Millisecond
			}
			return 0
		}}
		got := openLoop(t.Context(), clientsOf(c), 100, time.Second, write)
		waited := 0
		for _, d := range got.writes {
			if d >= 10*time.Millisecond {
				waited++
			}
		}
		if got.ops() != 100 || waited != 50 {
			t.Errorf("%d of %d requests waited, want 50 of 100", waited, got.ops())
		}
	})
}

func TestStartOf(t *testing.T) {
	due := time.Unix(100, 0)
	for late, want := range map[time.Duration]time.Duration{
		0: 0, time.Millisecond: time.Millisecond, timerSlack: timerSlack, timerSlack + 1: 0, time.Second: 0,
	} {
		if got := startOf(due, due.Add(late)).Sub(due); got != want {
			t.Errorf("a request sent %v late begins at %v, want %v", late, got, want)
		}
	}
}

func TestBatchesHoldEachKeyOnce(t *testing.T) {
	d := newDataset(batchKeys+1, 16)
	seen := map[string]bool{}
	c := newClient(0, recorder{record: func(batch []entry) {
		once := map[string]bool{}
		for _, e := range batch {
			once[e.key], seen[e.key] = true, true
			if len(e.value) != 16 {
				t.Fatalf("value of %d bytes, want 16", len(e.value))
			}
		}
		if len(once) != batchKeys {
			t.Fatalf("batch with %d different keys, want %d", len(once), batchKeys)
		}
	}})
	for range 20 {
		if _, err := d.batches()(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if len(seen) != batchKeys+1 {
		t.Errorf("%d keys were written, want all %d", len(seen), batchKeys+1)
	}
}

type recorder struct {
	fakeConn
	record func([]entry)
}

func (r recorder) putAll(_ context.Context, batch []entry) error { r.record(batch); return nil }
