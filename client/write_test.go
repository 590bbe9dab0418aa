package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriteRequests(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set(HeaderContext, "next")
		w.Header().Set(HeaderInexact, "legacy")
		if r.URL.RawQuery != "return=value" || string(body) == "clear" {
			writeProblem(w, 404, Error{Status: 404, Code: "not_found"})
			return
		}
		fmt.Fprintf(w, "%s %s %s", r.Method, r.Header.Get("Content-Type"), body)
	})
	expect := func(want string) func(Result, error) {
		return func(r Result, err error) {
			t.Helper()
			if err != nil || r.Context != "next" || r.Inexact != "legacy" ||
				string(r.Value.Bytes) != want || r.Value.Found != (want != "") {
				t.Errorf("got %+v, %+v, %v; want %s", r, r.Value, err, want)
			}
		}
	}
	const change = "POST application/vnd.dynamo.change+json "
	ctx, o := t.Context(), CallOptions{ReturnValue: true}
	expect("POST application/json {}")(c.Apply(ctx, "ks", "k", []byte("{}"), o))
	expect("")(c.Apply(ctx, "ks", "k", []byte("clear"), o))
	expect("PATCH application/merge-patch+json {}")(c.Patch(ctx, "ks", "k", []byte("{}"), o))
	expect(change + `{"value_base64":""}`)(c.ApplyChange(ctx, "ks", "k", nil, nil, o))
	o.ContentType = "a/b"
	expect(change + `{"base_base64":"","value_base64":"MQ==","content_type":"a/b"}`)(c.ApplyChange(ctx, "ks", "k", []byte{}, []byte("1"), o))
	expect("PUT a/b v")(c.PutWithResult(ctx, "ks", "k", []byte("v"), o))
}

func TestConcurrentOperationsUseDistinctNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		running, count := map[string]bool{}, map[string]int{}
		c := memoryClient(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			name, number, _ := strings.Cut(r.Header.Get(HeaderIdempotencyKey), "/")
			mu.Lock()
			count[name]++
			if running[name] || number != fmt.Sprint(count[name]) {
				t.Errorf("%s/%s is operation %d; another one is running: %v", name, number, count[name], running[name])
			}
			running[name] = true
			mu.Unlock()
			time.Sleep(time.Second)
			mu.Lock()
			running[name] = false
			mu.Unlock()
		})
		const workers = 100
		var wg sync.WaitGroup
		for range workers {
			wg.Go(func() {
				for range 3 {
					if _, err := c.Apply(t.Context(), "ks", "k", nil, CallOptions{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if len(count) != workers {
			t.Errorf("%d workers used %d names", workers, len(count))
		}
	})
}

func TestReplayWithoutValue(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(HeaderReplayed, "true")
		w.WriteHeader(http.StatusNoContent)
	})
	r, err := c.Apply(t.Context(), "ks", "k", nil, CallOptions{ReturnValue: true})
	if err != nil || r.Value != nil || !r.Replayed {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestUndecidedOperationRetiresItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newScript(t, 1, "quorum_unmet", "not_ready")
		start := time.Now()
		_, err := c.Apply(t.Context(), "ks", "k", nil, CallOptions{})
		if e, ok := errors.AsType[*UndecidedError](err); !ok || e.IdempotencyKey != s.keys[0] {
			t.Fatalf("got %v", err)
		}
		if d := time.Since(start); d < defaultRetryTimeout || d > defaultRetryTimeout+maxBackoff {
			t.Errorf("gave up after %v", d)
		}
		for _, number := range []string{"/1", "/2"} { // a refused operation keeps its name
			_, err = c.Apply(t.Context(), "ks", "k", nil, CallOptions{})
			if key := s.keys[len(s.keys)-1]; outcome(err) != "failed" || key == s.keys[0] || !strings.HasSuffix(key, number) {
				t.Errorf("key %s after %s: %v", key, s.keys[0], err)
			}
		}
	})
}
