package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestUpdateRedoesOnlyRefusedChanges(t *testing.T) {
	for _, tc := range []struct {
		steps, want string
		calls       int
	}{
		{"read ok", "ok", 1},
		{"disconnect conflict", "failed", 0},
		{"read stale_context read ok", "ok", 2},
		{"read not_ready stale_context read ok", "ok", 2},
		{"read disconnect quorum_unmet ok", "ok", 1},
		{"read disconnect stale_context", "undecided", 1},
		{"read proxy stale_context", "undecided", 1},
		{strings.Repeat("read stale_context ", maxUpdateAttempts), "stale", maxUpdateAttempts},
	} {
		synctest.Test(t, func(t *testing.T) {
			steps, calls := strings.Fields(tc.steps), 0
			c, s := newScript(t, 1, steps...)
			_, err := c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) { calls++; return nil, nil })
			if outcome(err) != tc.want || calls != tc.calls || len(s.keys) != len(steps) {
				t.Errorf("%s: %s after %d calls and %d requests: %v", tc.steps, outcome(err), calls, len(s.keys), err)
			}
		})
	}
}

func TestRefusedRetryStaysUndecided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newScript(t, 1, "read", "disconnect", "stale_context", "stale_context", "ok")
		_, err := c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) { return nil, nil })
		for range 2 {
			undecided, ok := errors.AsType[*UndecidedError](err)
			if !ok || IsStaleContext(err) {
				t.Fatalf("got %v", err)
			}
			_, err = undecided.Retry(t.Context())
		}
		if err != nil || s.keys[4] != s.keys[1] {
			t.Errorf("idempotency keys %q: %v", s.keys, err)
		}
	})
}

func TestUpdateCallbackErrorWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newScript(t, 1, "read")
		_, err := c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) { return nil, io.EOF })
		if !errors.Is(err, io.EOF) || MaybeStored(err) || len(s.keys) != 1 {
			t.Errorf("%d requests: %v", len(s.keys), err)
		}
	})
}

func TestUpdateWithSiblings(t *testing.T) {
	written := make(chan string, 2)
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body)
			written <- fmt.Sprintf("%s %s %s", r.Header.Get(HeaderContext), r.Header.Get("Content-Type"), body)
			return
		}
		w.Header().Set(HeaderContext, "both")
		w.WriteHeader(http.StatusMultipleChoices)
		fmt.Fprint(w, `{"siblings":[{"value_base64":"YQ==","content_type":"a/b"},{"deleted":true}]}`)
	})
	change := func(v Value) ([]byte, error) { return append(v.Bytes, '!'), nil }
	_, err := c.Update(t.Context(), "ks", "k", change)
	if e, ok := errors.AsType[*ConflictError](err); !ok || len(e.Value.Siblings) != 2 || len(written) > 0 {
		t.Fatalf("without Merge: %v", err)
	}
	o := UpdateOptions{Merge: func(s []Sibling) ([]byte, error) { return s[0].Value, nil }}
	if _, err := c.UpdateWithOptions(t.Context(), "ks", "k", change, o); err != nil {
		t.Fatal(err)
	}
	if got := <-written; got != "both a/b a!" {
		t.Errorf("wrote %q", got)
	}
}

func TestTimeoutBoundsTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newScript(t, 2, "silent")
		ctx, o, start := t.Context(), CallOptions{Timeout: time.Second}, time.Now()
		check := func(_ any, err error) {
			t.Helper()
			if d := time.Since(start); d != o.Timeout+timeoutGrace || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("after %v: %v", d, err)
			}
			start = time.Now()
		}
		check(c.Get(ctx, "ks", "k", o))
		check(c.Put(ctx, "ks", "k", nil, o))
		check(c.Apply(ctx, "ks", "k", nil, o))
		check(c.Batch(ctx, "ks", []BatchItem{{Op: BatchPut, Key: "k"}}, BatchOptions{Timeout: o.Timeout}))

		c, _ = newScript(t, 2, "silent", "read")
		if _, err := c.Get(ctx, "ks", "k", o); err != nil {
			t.Errorf("no failover within the timeout: %v", err)
		}
	})
}

func TestUpdateReadsAndWritesThroughOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newScript(t, 3, "read", "ok", "read", "ok", "not_ready", "read", "ok")
		for range 3 {
			if _, err := c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) { return nil, nil }); err != nil {
				t.Fatal(err)
			}
		}
		if h := s.hosts; h[0] != h[1] || h[2] != h[3] || h[5] != h[6] {
			t.Errorf("a write did not follow its read: %q", h)
		}
		if s.hosts[0] != s.hosts[2] {
			t.Errorf("the updates of a key went to different endpoints: %q", s.hosts)
		}
	})
}
