package client

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

func TestRetriesLeaveTimeForAFallback(t *testing.T) {
	const deadline = 6 * time.Second
	calls := map[string]func(context.Context, *Client) error{
		"get": func(ctx context.Context, c *Client) error { return errorOf(c.Get(ctx, "ks", "k", CallOptions{})) },
		"get with a timeout": func(ctx context.Context, c *Client) error {
			return errorOf(c.Get(ctx, "ks", "k", CallOptions{Timeout: time.Minute}))
		},
		"put": func(ctx context.Context, c *Client) error { return errorOf(c.Put(ctx, "ks", "k", nil, CallOptions{})) },
		"apply": func(ctx context.Context, c *Client) error {
			return errorOf(c.Apply(ctx, "ks", "k", nil, CallOptions{}))
		},
		"batch": func(ctx context.Context, c *Client) error {
			return errorOf(c.Batch(ctx, "ks", []BatchItem{{Op: BatchPut}}, BatchOptions{}))
		},
	}
	for _, tc := range []struct {
		call, failure string
		want          time.Duration
	}{
		{"get", "quorum_unmet", deadline / 2},
		{"get", "refused", deadline / 2},
		{"get with a timeout", "not_ready", deadline / 2},
		{"put", "not_ready", deadline / 2},
		{"apply", "refused", deadline / 2},
		{"batch", "refused", deadline / 2},
		{"apply", "not_ready", deadline},
		{"batch", "not_ready", deadline},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &timedNode{problem: always("")}
			c := n.connect(t, "http://a")
			assert.OK(t, calls["get"](t.Context(), c))
			n.problem = always(tc.failure)
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			err := calls[tc.call](ctx, c)
			blamesDeadline := errors.Is(err, context.DeadlineExceeded)
			if took := time.Since(n.start); err == nil || took != tc.want || blamesDeadline != (took == deadline) {
				t.Errorf("%+v: got %v after %v", tc, err, took)
			}
		})
	}
}

func TestSlowRetryOfAReadLeavesTimeForAFallback(t *testing.T) {
	for _, endpoints := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newScript(t, endpoints, "not_ready", "not_ready", "silent")
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			start := time.Now()
			if _, err := c.Get(ctx, "ks", "k", CallOptions{}); !isUnavailable(err) || time.Since(start) != time.Second {
				t.Errorf("%d endpoints: got %v after %v", endpoints, err, time.Since(start))
			}
		})
	}
}

func TestOwnTimeoutIsUsedForRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &timedNode{problem: func(elapsed time.Duration) string {
			if elapsed < 4*time.Second {
				return "not_ready"
			}
			return ""
		}}
		assert.OK(t, errorOf(n.connect(t, "http://a").Get(t.Context(), "ks", "k", CallOptions{Timeout: 5 * time.Second})))
	})
}

func TestStatedRetryTimeoutLeavesNoTimeForAFallback(t *testing.T) {
	for _, call := range []string{"get", "put"} {
		synctest.Test(t, func(t *testing.T) {
			n := &timedNode{start: time.Now(), problem: func(elapsed time.Duration) string {
				if elapsed < 7*time.Second {
					return "not_ready"
				}
				return ""
			}}
			c, err := New(Options{Endpoints: []string{"http://a"}, HTTP: &http.Client{Transport: n}, RetryTimeout: defaultRetryTimeout})
			assert.OK(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			assert.OK(t, callByName(ctx, c, call))
		})
	}
}
