package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
	"dynamo/node/problem"
	"dynamo/tests/memnet"
)

// script answers the n-th request to any endpoint with its n-th step, and repeats the last step.
type script struct {
	mu          sync.Mutex
	hosts, keys []string
}

// newScript must be called inside synctest.Test.
func newScript(t *testing.T, endpoints int, steps ...string) (*Client, *script) {
	t.Helper()
	s := &script{}
	return memoryClient(t, endpoints, func(w http.ResponseWriter, r *http.Request) {
		if endpoints > 1 && r.URL.Path == "/readyz" {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		s.mu.Lock()
		step := steps[min(len(s.keys), len(steps)-1)]
		s.hosts, s.keys = append(s.hosts, r.Host), append(s.keys, r.Header.Get(HeaderIdempotencyKey))
		s.mu.Unlock()
		switch step {
		case "ok":
		case "read":
			w.Header().Set(HeaderContext, "context")
		case "disconnect":
			panic(http.ErrAbortHandler)
		case "silent":
			<-t.Context().Done()
		case "proxy":
			w.WriteHeader(http.StatusBadGateway)
		case "stale_context", "conflict":
			writeProblem(w, 409, Error{Status: 409, Code: step})
		case "412", "final_412":
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusPreconditionFailed)
			fmt.Fprintf(w, `{"code":"precondition_failed"%s}`, map[string]string{"final_412": `,"maybe_stored":false`}[step])
		case "idempotency_key_reused":
			writeProblem(w, 422, Error{Status: 422, Code: step})
		default:
			writeProblem(w, 503, Error{Status: 503, Code: step, MaybeStored: step == "quorum_unmet"})
		}
	}), s
}

func memoryClient(t *testing.T, endpoints int, h http.HandlerFunc) *Client {
	t.Helper()
	var network memnet.Network
	o := Options{HTTP: network.HTTPClient()}
	for range endpoints {
		o.Endpoints = append(o.Endpoints, network.Serve(t, asNode(h)))
	}
	c, err := New(o)
	assert.OK(t, err)
	return c
}

func outcome(err error) string {
	switch _, undecided := errors.AsType[*UndecidedError](err); {
	case err == nil:
		return "ok"
	case IsStaleContext(err):
		return "stale"
	case IsPreconditionFailed(err):
		return "lost"
	case IsIdempotencyKeyReused(err):
		return "reused"
	case undecided:
		return "undecided"
	case MaybeStored(err):
		return "maybe stored"
	}
	return "failed"
}

func TestFailover(t *testing.T) {
	for _, tc := range []struct{ call, steps, want string }{
		{"get", "not_ready ok", "ok"},
		{"get", "history_unreachable ok", "ok"},
		{"get", "proxy ok", "ok"},
		{"get", "not_ready proxy ok", "ok"},
		{"get", "not_ready silent ok", "ok"},
		{"get", "silent not_ready conflict", "failed"},
		{"put", "not_ready ok", "ok"},
		{"put", "history_unreachable ok", "ok"},
		{"put", "history_unreachable stale_context", "stale"},
		{"put", "overloaded overloaded ok", "ok"},
		{"put", "quorum_unmet", "maybe stored"},
		{"put", "proxy", "maybe stored"},
		{"put", "not_ready disconnect", "maybe stored"},
		{"put", "not_ready proxy", "maybe stored"},
		{"put with context", "disconnect quorum_unmet ok", "ok"},
		{"put with exact context", "disconnect quorum_unmet ok", "ok"},
		{"put with exact context", "disconnect stale_context", "undecided"},
		{"keyed put", "disconnect quorum_unmet ok", "ok"},
		{"keyed put", "stale_context", "stale"},
		{"keyed put", "disconnect stale_context", "undecided"},
		{"keyed put", "silent stale_context", "undecided"},
		{"keyed delete without context", "quorum_unmet", "maybe stored"},
		{"apply", "quorum_unmet proxy disconnect history_unreachable silent ok", "ok"},
		{"apply", "not_ready conflict", "failed"},
		{"apply", "quorum_unmet not_ready conflict", "undecided"},
		{"apply", "idempotency_key_reused", "reused"},
		{"create", "quorum_unmet disconnect ok", "ok"},
		{"create", "412", "lost"},
		{"create", "quorum_unmet final_412", "lost"},
		{"create", "quorum_unmet 412", "undecided"},
	} {
		t.Run(tc.call+"/"+tc.steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				steps := strings.Fields(tc.steps)
				c, s := newScript(t, 2, steps...)
				var err error
				switch tc.call {
				case "get":
					_, err = c.Get(t.Context(), "ks", "k", CallOptions{})
				case "put":
					_, err = c.Put(t.Context(), "ks", "k", nil, CallOptions{})
				case "put with context":
					_, err = c.Put(t.Context(), "ks", "k", nil, CallOptions{Context: "c"})
				case "put with exact context":
					_, err = c.Put(t.Context(), "ks", "k", nil, CallOptions{Context: "Ag"})
				case "keyed put":
					_, err = c.Put(t.Context(), "ks", "k", nil, CallOptions{Context: "c", IdempotencyKey: "i"})
				case "keyed delete without context":
					_, err = c.Delete(t.Context(), "ks", "k", CallOptions{IdempotencyKey: "i"})
				case "create":
					_, err = c.Create(t.Context(), "ks", "k", nil, CallOptions{})
				case "apply":
					_, err = c.Apply(t.Context(), "ks", "k", nil, CallOptions{})
				}
				synctest.Wait()
				if got := outcome(err); got != tc.want || len(s.keys) != len(steps) {
					t.Fatalf("%s after %d requests, want %s: %v", got, len(s.keys), tc.want, err)
				}
				if len(steps) > 1 && s.hosts[0] == s.hosts[1] {
					t.Error("the second attempt went to the same endpoint")
				}
				isKeyless := tc.call == "get" || tc.call == "put" || tc.call == "put with exact context"
				for _, key := range s.keys {
					if key != s.keys[0] || (key == "") != isKeyless {
						t.Errorf("idempotency keys: %q", s.keys)
					}
				}
			})
		})
	}
}

// net/http must not hide an attempt by resending it when a reused connection breaks.
func TestAttemptOnReusedConnectionCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newScript(t, 1, "ok", "disconnect", "stale_context")
		for _, want := range []string{"ok", "undecided"} {
			_, err := c.Delete(t.Context(), "ks", "k", CallOptions{Context: "c", IdempotencyKey: want})
			if got := outcome(err); got != want {
				t.Errorf("%s, want %s: %v", got, want, err)
			}
			synctest.Wait()
		}
	})
}

func TestUnsentOperationIsDecided(t *testing.T) {
	c := newClient(t, closedEndpoint(t), closedEndpoint(t))
	for _, o := range []CallOptions{{}, {Context: "token\n"}} {
		if _, err := c.Apply(t.Context(), "ks", "k", nil, o); outcome(err) != "failed" {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestRedirects(t *testing.T) {
	for _, status := range []int{301, 302, 303, 307, 308} {
		synctest.Test(t, func(t *testing.T) {
			var stored atomic.Bool
			c := memoryClient(t, 1, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if r.URL.Path != "/moved" {
					http.Redirect(w, r, "/moved", status)
					return
				}
				stored.Store(r.Method == http.MethodPut && string(body) == "v")
			})
			_, err := c.Put(t.Context(), "ks", "k", []byte("v"), CallOptions{})
			if follow := status >= 307; stored.Load() != follow || (err == nil) != follow ||
				(!follow && !strings.Contains(fmt.Sprint(err), "/moved")) {
				t.Errorf("PUT after %d: stored %v, error %v", status, stored.Load(), err)
			}
			if _, err := c.Get(t.Context(), "ks", "k", CallOptions{}); err != nil {
				t.Errorf("GET after %d: %v", status, err)
			}
		})
	}
}

func TestGetRejectsResponsesWithoutValue(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"proxy without a route": http.NotFound,
		"not modified":          func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(304) },
		"wrong path": func(w http.ResponseWriter, _ *http.Request) {
			writeProblem(w, 404, Error{Status: 404, Code: "not_found", Detail: problem.UnknownPathDetail})
		},
	} {
		if v, err := serve(t, h).Get(t.Context(), "ks", "k", CallOptions{}); err == nil {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}

func TestOnlyANodeReportsSuccess(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNoContent, http.StatusMultipleChoices} {
		c := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/kv/ks/stored" {
				w.Header().Del(HeaderNode)
			}
			w.WriteHeader(status)
			fmt.Fprint(w, `{"ok":true}`)
		})
		if v, err := c.Get(t.Context(), "ks", "k", CallOptions{}); err == nil {
			t.Errorf("%d: Get returned %q", status, v.Bytes)
		}
		if _, err := c.Put(t.Context(), "ks", "k", nil, CallOptions{}); !MaybeStored(err) {
			t.Errorf("%d: Put returned %v", status, err)
		}
		if _, err := c.Get(t.Context(), "ks", "stored", CallOptions{}); err != nil {
			t.Errorf("%d from a node: %v", status, err)
		}
	}
}
