package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

func staySilent(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func refuseAndClose(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Connection", "close")
	w.Header().Set(headerRetryAfter, "1")
	writeProblem(w, 503, Error{Status: 503, Code: "not_ready"})
}

func TestSevenConnectionsReachAFailedNode(t *testing.T) {
	for name, call := range map[string]func(*testing.T, *Client) error{
		"get": func(t *testing.T, c *Client) error { return errorOf(c.Get(t.Context(), "ks", "k", CallOptions{})) },
		"operation": func(t *testing.T, c *Client) error {
			return errorOf(c.Apply(t.Context(), "ks", "k", nil, CallOptions{}))
		},
		"batch of operations": func(t *testing.T, c *Client) error {
			return errorOf(c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchApply}}, BatchOptions{}))
		},
		"batch of gets": func(t *testing.T, c *Client) error {
			return errorOf(c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchGet}}, BatchOptions{}))
		},
	} {
		for failure, fail := range map[string]http.HandlerFunc{"silent": staySilent, "removed": refuseAndClose} {
			synctest.Test(t, func(t *testing.T) {
				var requests, attempts atomic.Int64
				c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path != "/readyz" {
						attempts.Add(1)
					}
					if requests.Add(1) <= 7 {
						fail(w, r)
						return
					}
					fmt.Fprint(w, `{"status":200}`)
				})
				start := time.Now()
				if err := call(t, c); err != nil || time.Since(start) > 6*time.Second || attempts.Load() != 2 {
					t.Errorf("%s, %s: got %v after %v and %d attempts", name, failure, err, time.Since(start), attempts.Load())
				}
			})
		}
	}
}

func TestPlainWriteEndsAfterSilence(t *testing.T) {
	ctx := context.Background()
	for name, call := range map[string]func(*Client) error{
		"put":    func(c *Client) error { return errorOf(c.Put(ctx, "ks", "k", nil, CallOptions{})) },
		"delete": func(c *Client) error { return errorOf(c.Delete(ctx, "ks", "k", CallOptions{})) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/readyz" {
					requests.Add(1)
				}
				staySilent(w, r)
			})
			start := time.Now()
			if err := call(c); !MaybeStored(err) || time.Since(start).Round(time.Second) != 6*time.Second || requests.Load() != 1 {
				t.Errorf("%s: got %v after %v and %d requests", name, err, time.Since(start), requests.Load())
			}
		})
	}
}

func TestPlainWriteEndsIfAnyProbeFails(t *testing.T) {
	for name, failProbe := range map[string]http.HandlerFunc{
		"silent node behind a balancer": staySilent,
		"proxy without a node": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Del(HeaderNode)
			w.WriteHeader(http.StatusBadGateway)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var probes atomic.Int64
			c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut {
					staySilent(w, r)
				} else if probes.Add(1) == attemptsPerBalancer {
					failProbe(w, r)
				}
			})
			start := time.Now()
			if _, err := c.Put(t.Context(), "ks", "k", nil, CallOptions{}); !MaybeStored(err) || time.Since(start) != 6*time.Second {
				t.Errorf("%s: got %v after %v", name, err, time.Since(start))
			}
		})
	}
}

func TestSmallWriteMayBeSlow(t *testing.T) {
	ctx := context.Background()
	batch := func(item BatchItem, o BatchOptions) func(*Client) error {
		return func(c *Client) error { return errorOf(c.Batch(ctx, "ks", []BatchItem{item}, o)) }
	}
	for name, call := range map[string]func(*Client) error{
		"plain batch":           batch(BatchItem{Op: BatchPut}, BatchOptions{}),
		"batch without retries": batch(BatchItem{Op: BatchApply}, BatchOptions{NoRetry: true}),
		"repeatable batch":      batch(BatchItem{Op: BatchApply}, BatchOptions{}),
		"put":                   func(c *Client) error { return errorOf(c.Put(ctx, "ks", "k", nil, CallOptions{})) },
		"put with a timeout": func(c *Client) error {
			return errorOf(c.Put(ctx, "ks", "k", nil, CallOptions{Timeout: 30 * time.Second}))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					return
				}
				select {
				case <-time.After(30 * time.Second):
					fmt.Fprint(w, `{"status":204}`)
				case <-t.Context().Done():
				}
			})
			if err := call(c); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestLargeBatchMayBeSlow(t *testing.T) {
	for _, item := range []BatchItem{{Op: BatchPut}, {Op: BatchApply}} {
		synctest.Test(t, func(t *testing.T) {
			var items []BatchItem
			for i := range maxSmallBatchItems + 1 {
				item.Key = fmt.Sprint(i)
				items = append(items, item)
			}
			var requests atomic.Int64
			c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPost {
					return
				}
				if requests.Add(1) > 1 && (item.Op == BatchPut || !r.URL.Query().Has("require_receipts")) {
					t.Errorf("%s: unsafe repetition %s", item.Op, r.URL)
				}
				select {
				case <-time.After(30 * time.Second):
					fmt.Fprint(w, strings.Repeat(`{"status":204}`, len(items)))
				case <-t.Context().Done():
				}
			})
			assert.OK(t, errorOf(c.Batch(t.Context(), "ks", items, BatchOptions{})))
			if requests.Load() > 2 {
				t.Errorf("%s: %d requests", item.Op, requests.Load())
			}
		})
	}
}

func TestFailFastShowsEachRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			refuseAndClose(w, r)
		})
		c.opts.FailFast = true
		_, getErr := c.Get(t.Context(), "ks", "k", CallOptions{})
		_, putErr := c.Put(t.Context(), "ks", "k", nil, CallOptions{})
		if !isUnavailable(getErr) || !isUnavailable(putErr) || requests.Load() != 2 {
			t.Errorf("got %v and %v after %d requests", getErr, putErr, requests.Load())
		}
	})
}

func TestOnlyNodeGetsFewProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			refuseAndClose(w, r)
		})
		if _, err := c.Get(t.Context(), "ks", "k", CallOptions{}); err == nil || requests.Load() > 40 {
			t.Errorf("got %v after %d requests", err, requests.Load())
		}
	})
}

func TestSlowTransferIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			for range 20 {
				<-time.After(time.Second)
				_, _ = io.CopyN(io.Discard, r.Body, 50_000)
				if r.Method == http.MethodGet {
					fmt.Fprint(w, "x")
					w.(http.Flusher).Flush()
				}
			}
		})
		assert.OK(t, errorOf(c.Create(t.Context(), "ks", "k", make([]byte, 1_000_000), CallOptions{})))
		assert.OK(t, errorOf(c.Get(t.Context(), "ks", "k", CallOptions{})))
		assert.OK(t, c.RemoveResolver(t.Context(), "ks"))
		if requests.Load() != 3 {
			t.Errorf("three calls made %d requests", requests.Load())
		}
	})
}

func TestWatchStartsBesideASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) <= 3 {
				staySilent(w, r)
			}
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "event: ready\nid: 1\ndata: {}\n\n")
		})
		for _, err := range c.Watch(t.Context(), "ks", WatchOptions{}) {
			assert.OK(t, err)
			break
		}
	})
}

func TestAgeCountsFromTheSilentAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			age := r.Header.Get(HeaderRetryAge)
			if age == "" && r.Method == http.MethodPost {
				staySilent(w, r)
			}
			writeProblem(w, 500, Error{Status: 500, Code: "internal", Detail: age})
		})
		_, err := c.Apply(t.Context(), "ks", "k", nil, CallOptions{})
		for _, want := range []string{"3", "3603", "7203"} {
			undecided, ok := errors.AsType[*UndecidedError](err)
			if !ok || undecided.Err.(*Error).Detail != want {
				t.Fatalf("got %v, want the age %s", err, want)
			}
			<-time.After(time.Hour)
			_, err = undecided.Retry(t.Context())
		}
	})
}
