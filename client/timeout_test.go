package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/schema"
)

func errorOf[T any](_ T, err error) error { return err }

func TestNoCallWaitsForever(t *testing.T) {
	ctx := context.Background()
	for name, tc := range map[string]struct {
		call  func(*Client) error
		write bool
	}{
		"get":   {func(c *Client) error { return errorOf(c.Get(ctx, "ks", "k", CallOptions{})) }, false},
		"put":   {func(c *Client) error { return errorOf(c.Put(ctx, "ks", "k", nil, CallOptions{})) }, true},
		"apply": {func(c *Client) error { return errorOf(c.Apply(ctx, "ks", "k", nil, CallOptions{})) }, true},
		"batch": {func(c *Client) error { return errorOf(c.Batch(ctx, "ks", []BatchItem{{Op: BatchPut}}, BatchOptions{})) }, true},
		"try":   {func(c *Client) error { return errorOf(c.TryResolver(ctx, "ks", "", schema.TryRequest{})) }, false},
		"drop":  {func(c *Client) error { return c.DeleteKeyspace(ctx, "ks") }, true},
	} {
		for _, startsBody := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := memoryClient(t, 2, func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					if startsBody {
						fmt.Fprint(w, `{"status":204}`)
						w.(http.Flusher).Flush()
					}
					<-t.Context().Done()
				})
				if err := tc.call(c); !errors.Is(err, context.DeadlineExceeded) || (tc.write && !MaybeStored(err)) {
					t.Errorf("%s, starts the body %v: got %v", name, startsBody, err)
				}
			})
		}
	}
}

func TestCallerExtendsTheDefaultTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := memoryClient(t, 1, func(http.ResponseWriter, *http.Request) { time.Sleep(5 * defaultAttemptTimeout) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := c.RemoveResolver(ctx, "ks"); err != nil {
			t.Errorf("with a deadline: %v", err)
		}
		for _, parameter := range []string{"timeout", "wait"} {
			if _, err := c.Do(t.Context(), Request{Path: "/v1/x", Query: url.Values{parameter: {"5m"}}}); err != nil {
				t.Errorf("with %s: %v", parameter, err)
			}
		}
	})
}

func TestWatchReplacesSilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, "event: ready\nid: %sx\ndata: {}\n\n", r.URL.Query().Get("since"))
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		})
		for e, err := range c.Watch(t.Context(), "ks", WatchOptions{}) {
			assert.OK(t, err)
			if e.Cursor == "xx" {
				break
			}
		}
	})
}
