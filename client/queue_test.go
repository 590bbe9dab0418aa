package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client/internal/route"
	"dynamo/internal/assert"
)

// loadedNodes is a transport that counts the requests in progress. Probes pass at once.
type loadedNodes struct {
	// latency returns the time that a request takes, given the number in progress. A negative one refuses it.
	latency func(r *http.Request, running int) time.Duration
	mu      sync.Mutex
	running int
	peak    int
}

func (n *loadedNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/readyz" {
		return newNodeRecorder().Result(), nil
	}
	n.mu.Lock()
	n.running++
	n.peak = max(n.peak, n.running)
	latency := n.latency(r, n.running)
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.running--
	}()
	if latency < 0 {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	if !sleep(r.Context(), latency) {
		return nil, r.Context().Err()
	}
	return newNodeRecorder().Result(), nil
}

func newLoadedClient(t *testing.T, o Options, latency func(r *http.Request, running int) time.Duration) (*Client, *loadedNodes) {
	t.Helper()
	nodes := &loadedNodes{latency: latency}
	if o.Endpoints == nil {
		o.Endpoints = []string{"http://n1", "http://n2", "http://n3"}
	}
	o.HTTP = &http.Client{Transport: nodes}
	c, err := New(o)
	assert.OK(t, err)
	t.Cleanup(c.Close)
	return c, nodes
}

func constantLatency(d time.Duration) func(*http.Request, int) time.Duration {
	return func(*http.Request, int) time.Duration { return d }
}

// burst starts all calls at once, and returns their errors and the time that they took.
func burst(calls int, call func() error) (failures []error, took time.Duration) {
	start := time.Now()
	var mu sync.Mutex
	var callers sync.WaitGroup
	for range calls {
		callers.Go(func() {
			if err := call(); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures = append(failures, err)
			}
		})
	}
	callers.Wait()
	return failures, time.Since(start)
}

func plainPut(ctx context.Context, c *Client) func() error {
	return func() error { return callByName(ctx, c, "put") }
}

func TestBurstWaitsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The nodes serve 1,250 requests a second, so the last call waits four times as long as an attempt may take.
		c, nodes := newLoadedClient(t, Options{AttemptTimeout: time.Second}, func(_ *http.Request, running int) time.Duration {
			return time.Duration(running) * 800 * time.Microsecond
		})
		failures, took := burst(5000, plainPut(t.Context(), c))
		if len(failures) > 0 || nodes.peak > maxRampSlots || took > 5*time.Second {
			t.Errorf("%d calls failed, with %d at a time, in %v", len(failures), nodes.peak, took)
		}
	})
}

func TestBurstDoesNotPileUpAtOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// All nodes are busy, and n1 serves only 500 requests a second, one after the other.
		var freeAt time.Time
		var longest time.Duration
		c, _ := newLoadedClient(t, Options{}, func(r *http.Request, _ int) time.Duration {
			if r.URL.Host != "n1" {
				return 650 * time.Millisecond
			}
			backlog := max(time.Until(freeAt), 0) + 2*time.Millisecond
			freeAt = time.Now().Add(backlog)
			longest = max(longest, backlog)
			return max(backlog, 650*time.Millisecond)
		})
		failures, _ := burst(15000, plainPut(t.Context(), c))
		if len(failures) > 0 || longest > 2*time.Second {
			t.Errorf("%d calls failed, and one has waited %v at n1", len(failures), longest)
		}
	})
}

func TestDistantNodesGetManyRequests(t *testing.T) {
	const roundTrip, callers = 200 * time.Millisecond, 1000
	for _, tc := range []struct {
		// Each caller reads one key in each of these keyspaces.
		keyspaces string
		limit     time.Duration
	}{
		{"far far far", 3*roundTrip + roundTrip/4},
		// The first responses make the nodes look near.
		{"near far near far far", 4*roundTrip + roundTrip/2},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newLoadedClient(t, Options{Endpoints: []string{"http://n1"}}, func(r *http.Request, _ int) time.Duration {
				if strings.Contains(r.URL.Path, "far") {
					return roundTrip
				}
				return time.Millisecond
			})
			failures, took := burst(callers, func() (err error) {
				for keyspace := range strings.FieldsSeq(tc.keyspaces) {
					err = errors.Join(err, errorOf(c.Get(t.Context(), keyspace, "k", CallOptions{})))
				}
				return err
			})
			if len(failures) > 0 || took > tc.limit {
				t.Errorf("%s: %d callers failed, in %v", tc.keyspaces, len(failures), took)
			}
		})
	}
}

func TestSlowRequestsStarveNoCall(t *testing.T) {
	for name, slow := range map[string]Request{
		"batch":     {Method: http.MethodPost, Path: Path("kv", "slow")},
		"long poll": {Path: Path("kv", "slow", "k"), Query: url.Values{"wait": {"1m"}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newLoadedClient(t, Options{Endpoints: []string{"http://n1"}}, func(r *http.Request, _ int) time.Duration {
				if strings.Contains(r.URL.Path, "slow") {
					return 2 * time.Second
				}
				return time.Millisecond
			})
			var callers sync.WaitGroup
			defer callers.Wait()
			for range maxSlotsPerEndpoint + 100 {
				callers.Go(func() { assert.OK(t, errorOf(c.Do(t.Context(), slow))) })
			}
			time.Sleep(time.Second)
			if failures, took := burst(100, plainPut(t.Context(), c)); len(failures) > 0 || took != time.Millisecond {
				t.Errorf("beside each %s, %d calls failed, in %v", name, len(failures), took)
			}
		})
	}
}

func TestSilentNodeHoldsUpNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isSilent atomic.Bool
		c, _ := newLoadedClient(t, Options{}, func(*http.Request, int) time.Duration {
			if isSilent.Load() {
				return 30 * time.Second
			}
			return time.Millisecond
		})
		assert.OK(t, plainPut(t.Context(), c)())
		isSilent.Store(true)
		var stuck sync.WaitGroup
		defer stuck.Wait()
		stuck.Go(func() { burst(maxRampSlots, plainPut(t.Context(), c)) })
		time.Sleep(time.Second)
		isSilent.Store(false)
		if failures, took := burst(1000, plainPut(t.Context(), c)); len(failures) > 0 || took > 2*route.MinOverdue {
			t.Errorf("%d calls failed, in %v", len(failures), took)
		}
	})
}

func TestWaitEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newLoadedClient(t, Options{MaxConnections: 1}, constantLatency(2*time.Second))
		var first sync.WaitGroup
		first.Go(func() { assert.OK(t, plainPut(t.Context(), c)()) })
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		failures, took := burst(1, plainPut(ctx, c))
		if len(failures) != 1 || !errors.Is(failures[0], context.DeadlineExceeded) || MaybeStored(failures[0]) || took != time.Second {
			t.Errorf("got %v after %v", failures, took)
		}
		assert.OK(t, plainPut(t.Context(), c)())
		first.Wait()
		if nodes.peak != 1 {
			t.Errorf("%d requests at a time", nodes.peak)
		}
	})
}

func TestWaitIsNoRetryTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c, _ := newLoadedClient(t, Options{MaxConnections: 2}, func(*http.Request, int) time.Duration {
			if isRestarting := time.Since(start)/time.Second == 20; isRestarting {
				return -1
			}
			return 500 * time.Millisecond
		})
		if failures, _ := burst(100, plainPut(t.Context(), c)); len(failures) > 0 {
			t.Errorf("%d calls failed, the first with %v", len(failures), failures[0])
		}
	})
}

func TestWaitingCallsFailAsNotSentInOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newLoadedClient(t, Options{MaxConnections: 2, AttemptTimeout: 5 * time.Second}, constantLatency(time.Hour))
		failures, took := burst(100, plainPut(t.Context(), c))
		sent := 0
		for _, err := range failures {
			if MaybeStored(err) {
				sent++
			}
		}
		if len(failures) != 100 || sent != 4 || took != defaultRetryTimeout {
			t.Errorf("%d calls failed in %v, of which %d were sent", len(failures), took, sent)
		}
	})
}

func TestUpdateFunctionMayCallTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newLoadedClient(t, Options{MaxConnections: 1}, constantLatency(time.Millisecond))
		failures, _ := burst(3, func() error {
			return errorOf(c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) {
				return []byte("v"), plainPut(t.Context(), c)()
			}))
		})
		assert.OK(t, errors.Join(failures...))
	})
}
