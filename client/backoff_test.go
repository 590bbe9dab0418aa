package client

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// timedNode is a transport whose response depends on the time since its start.
type timedNode struct {
	start time.Time
	// problem returns the code of a 503, "refused" for no connection, or "" for a success.
	problem    func(elapsed time.Duration) string
	retryAfter string

	mu       sync.Mutex
	attempts []time.Duration
}

func (n *timedNode) RoundTrip(*http.Request) (*http.Response, error) {
	elapsed := time.Since(n.start)
	n.mu.Lock()
	n.attempts = append(n.attempts, elapsed)
	n.mu.Unlock()
	switch code := n.problem(elapsed); code {
	case "":
		body := io.NopCloser(strings.NewReader(`{"status":204}`))
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{HeaderNode: {"n1"}}, Body: body}, nil
	case "refused":
		return nil, &net.OpError{Op: "dial", Err: errors.New(code)}
	default:
		header := http.Header{"Content-Type": {"application/problem+json"}, headerRetryAfter: {n.retryAfter}}
		body := io.NopCloser(strings.NewReader(fmt.Sprintf(`{"code":%q}`, code)))
		return &http.Response{StatusCode: http.StatusServiceUnavailable, Header: header, Body: body}, nil
	}
}

func (n *timedNode) connect(t *testing.T, endpoints ...string) *Client {
	n.start = time.Now()
	c, err := New(Options{Endpoints: endpoints, HTTP: &http.Client{Transport: n}})
	assert.OK(t, err)
	return c
}

// countFailures runs concurrent calls, and returns how many have failed.
func countFailures(count int, call func() error) int {
	var calls sync.WaitGroup
	var failures atomic.Int64
	for range count {
		calls.Go(func() {
			if call() != nil {
				failures.Add(1)
			}
		})
	}
	calls.Wait()
	return int(failures.Load())
}

// forEachRepeatedCall runs a test on virtual time for each kind of call that the client repeats.
func forEachRepeatedCall(t *testing.T, test func(t *testing.T, call func(*Client) error)) {
	for name, call := range map[string]func(*testing.T, *Client) error{
		"operation": func(t *testing.T, c *Client) error {
			_, err := c.Apply(t.Context(), "ks", "k", []byte("{}"), CallOptions{})
			return err
		},
		"get": func(t *testing.T, c *Client) error {
			return errorOf(c.Get(t.Context(), "ks", "k", CallOptions{}))
		},
		"put": func(t *testing.T, c *Client) error {
			return errorOf(c.Put(t.Context(), "ks", "k", nil, CallOptions{}))
		},
		"batch": func(t *testing.T, c *Client) error {
			_, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchPut, Key: "k"}}, BatchOptions{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, func(c *Client) error { return call(t, c) }) })
		})
	}
}

func always(code string) func(time.Duration) string {
	return func(time.Duration) string { return code }
}

func TestPausesHonorRetryAfterAndGrow(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{problem: always("overloaded"), retryAfter: "1"}
		err := call(n.connect(t, "http://a", "http://b", "http://c"))
		at := n.attempts
		if err == nil || len(at) < 9 || len(at) > 15 || at[3] < time.Second || at[6]-at[5] < 2*time.Second {
			t.Errorf("got %v after attempts at %v", err, at)
		}
	})
}

func TestRetryAfterBeyondRetryTimeoutEndsTheCall(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{problem: always("not_ready"), retryAfter: "30"}
		err := call(n.connect(t, "http://a"))
		if e, ok := errors.AsType[*Error](err); !ok || e.RetryAfter != 30*time.Second || len(n.attempts) != 1 {
			t.Errorf("got %v after attempts at %v", err, n.attempts)
		}
	})
}

func TestBudgetLimitsRetriesInAnOverload(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{problem: always("overloaded"), retryAfter: "1"}
		c := n.connect(t, "http://a", "http://b", "http://c")
		if failures := countFailures(500, func() error { return call(c) }); failures != 500 || len(n.attempts) > 800 {
			t.Errorf("%d calls failed after %d attempts", failures, len(n.attempts))
		}
	})
}

func TestBudgetLimitsRetriesAtSlowReplicas(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{problem: func(time.Duration) string {
			<-time.After(2 * time.Second)
			return "quorum_unmet"
		}}
		c := n.connect(t, "http://a", "http://b", "http://c")
		if failures := countFailures(500, func() error { return call(c) }); failures != 500 || len(n.attempts) > 800 {
			t.Errorf("%d calls failed after %d attempts", failures, len(n.attempts))
		}
	})
}

func TestTooManyRequestsCountsAsAnOverload(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		var attempts atomic.Int64
		c := memoryClient(t, 1, func(w http.ResponseWriter, _ *http.Request) {
			attempts.Add(1)
			w.Header().Set(headerRetryAfter, "2")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		err := call(c)
		e, responded := errors.AsType[*Error](err)
		if !responded || e.RetryAfter != 2*time.Second || MaybeStored(err) || attempts.Load() < 3 || attempts.Load() > 4 {
			t.Errorf("got %v after %d attempts", err, attempts.Load())
		}
	})
}

func TestBacklogDrainsAfterAnOverload(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{retryAfter: "1", problem: func(elapsed time.Duration) string {
			if elapsed < 2*time.Second {
				return "overloaded"
			}
			return ""
		}}
		c := n.connect(t, "http://a", "http://b", "http://c")
		if failures := countFailures(200, func() error { return call(c) }); failures > 0 {
			t.Errorf("%d calls failed", failures)
		}
	})
}

func TestManyCallsOutlastARestartOfTheOnlyEndpoint(t *testing.T) {
	forEachRepeatedCall(t, func(t *testing.T, call func(*Client) error) {
		n := &timedNode{retryAfter: "1", problem: func(elapsed time.Duration) string {
			switch {
			case elapsed < time.Second, elapsed > 7*time.Second:
				return ""
			case elapsed < 4*time.Second:
				return "refused"
			}
			return "not_ready"
		}}
		c := n.connect(t, "http://a")
		assert.OK(t, call(c))
		<-time.After(time.Second)
		if failures := countFailures(200, func() error { return call(c) }); failures > 0 {
			t.Errorf("%d calls failed", failures)
		}
	})
}

func TestParseRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for header, want := range map[string]time.Duration{
			"2": 2 * time.Second, "": 0, "soon": 0, "-1": 0, strings.Repeat("9", 400): maxRetryAfter,
			time.Now().Add(3 * time.Second).UTC().Format(http.TimeFormat): 3 * time.Second,
			time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat):      0,
		} {
			if got := parseRetryAfter(header); got != want {
				t.Errorf("%q: got %v, want %v", header, got, want)
			}
		}
	})
}
