package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/memnet"
	"dynamo/tests/ports"
)

// serve starts a server with handler h and returns a client for it.
func serve(t *testing.T, h http.HandlerFunc) *Client {
	t.Helper()
	s := httptest.NewServer(asNode(h))
	t.Cleanup(s.Close)
	return newClient(t, s.URL)
}

// asNode adds the header by which a client recognizes a node.
func asNode(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(HeaderNode, "n1")
		h(w, r)
	}
}

// newNodeRecorder returns a recorder whose response comes from a node.
func newNodeRecorder() *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	w.Header().Set(HeaderNode, "n1")
	return w
}

func newClient(t *testing.T, endpoints ...string) *Client {
	t.Helper()
	c, err := New(Options{Endpoints: endpoints, Token: "secret"})
	assert.OK(t, err)
	return c
}

// closedEndpoint returns an endpoint that refuses connections. Its port is reserved, because the next
// server of any test could get an ephemeral port that was just closed.
func closedEndpoint(t *testing.T) string {
	t.Helper()
	return "http://" + ports.Free(t, 1)[0]
}

// disconnectingEndpoint starts a server that counts each request and closes its connection.
func disconnectingEndpoint(t *testing.T) (endpoint string, requests *atomic.Int32) {
	t.Helper()
	requests = new(atomic.Int32)
	s := httptest.NewServer(asNode(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.Close()
	}))
	t.Cleanup(s.Close)
	return s.URL, requests
}

// newPausedClient returns a client whose first request goes to an endpoint that never responds,
// and the request counts of that endpoint and of a healthy one. Call it inside synctest.Test.
func newPausedClient(t *testing.T) (c *Client, paused, healthy *atomic.Int32) {
	t.Helper()
	paused, healthy = new(atomic.Int32), new(atomic.Int32)
	var network memnet.Network
	c, err := New(Options{HTTP: network.HTTPClient(), Endpoints: []string{
		network.Serve(t, asNode(func(http.ResponseWriter, *http.Request) { healthy.Add(1) })),
		network.Serve(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/readyz" {
				paused.Add(1)
			}
			<-t.Context().Done()
		}),
	}})
	assert.OK(t, err)
	c.endpoints = c.newEndpoints(0)
	return c, paused, healthy
}

// A paused node keeps its connections open. A read fails over, and later requests skip the node.
func TestUnresponsiveEndpointIsAvoided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests, _ := newPausedClient(t)
		for range 6 {
			if _, err := c.Get(t.Context(), "ks", "k", CallOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if n := requests.Load(); n != 1 {
			t.Errorf("the paused endpoint got %d requests, want 1", n)
		}
	})
}

// A write that times out may have been applied, so it is not resent. Later writes skip the node.
func TestTimedOutWriteIsNotResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests, written := newPausedClient(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*defaultHedgeDelay)
		defer cancel()
		if _, err := c.Put(ctx, "ks", "k", nil, CallOptions{}); !errors.Is(err, context.DeadlineExceeded) || written.Load() != 0 {
			t.Errorf("%v, and %d writes elsewhere", err, written.Load())
		}
		for range 3 {
			if _, err := c.Put(t.Context(), "ks", "k", nil, CallOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if requests.Load() != 1 || written.Load() != 3 {
			t.Errorf("%d requests to the paused endpoint, %d to the other", requests.Load(), written.Load())
		}
	})
}

func writeProblem(w http.ResponseWriter, status int, e Error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(e)
}

func TestNewRejectsInvalidEndpoints(t *testing.T) {
	for _, endpoints := range [][]string{
		nil,
		{""},
		{"127.0.0.1:7101"},
		{"ftp://host"},
		{"http://"},
		{"http://ok:1", "%"},
		{"http://host/#/keys"},
		{"http://host#"},
		{"http://host/?a=b"},
	} {
		if _, err := New(Options{Endpoints: endpoints}); err == nil {
			t.Errorf("New accepted the endpoints %q", endpoints)
		}
	}
}

func TestTokenAndEndpointAreTrimmed(t *testing.T) {
	s := httptest.NewServer(asNode(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.URL.Path+" "+r.Header.Get("Authorization"))
	}))
	defer s.Close()
	c, err := New(Options{Endpoints: []string{" " + s.URL + "/prefix/ "}, Token: "secret\r\n"})
	assert.OK(t, err)
	if v, err := c.Get(t.Context(), "ks", "k", CallOptions{}); string(v.Bytes) != "/prefix/v1/kv/ks/k Bearer secret" {
		t.Errorf("got %q, %v", v.Bytes, err)
	}
	if _, err := New(Options{Endpoints: []string{s.URL}, Token: "old\nnew"}); err == nil {
		t.Error("New accepted a token with two lines")
	}
}

func TestNewDoesNotModifyEndpoints(t *testing.T) {
	endpoints := []string{"http://a:1/"}
	newClient(t, endpoints...)
	if _, err := New(Options{Endpoints: endpoints}); err != nil || endpoints[0] != "http://a:1/" {
		t.Errorf("%q, %v", endpoints, err)
	}
}

// Any key is encoded as one path segment that decodes to the same bytes.
func TestKeyEscaping(t *testing.T) {
	var got string
	c := serve(t, func(_ http.ResponseWriter, r *http.Request) { got = r.RequestURI })
	for _, key := range []string{"a", ".", "..", "a/../b", "//", "\x00\xff", "a b+c%2F?#", "äß", "a.b", strings.Repeat(".", 9)} {
		if _, err := c.Put(t.Context(), "ks", key, nil, CallOptions{}); err != nil {
			t.Fatal(err)
		}
		rest, ok := strings.CutPrefix(got, "/v1/kv/ks/")
		back, err := url.PathUnescape(rest)
		if !ok || err != nil || back != key || rest == "." || rest == ".." || strings.Contains(rest, "/") {
			t.Errorf("key %q was sent as %q", key, got)
		}
	}
}

func TestPut(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		for name, pair := range map[string][2]string{
			"method":        {r.Method, "PUT"},
			"body":          {string(body), "value"},
			"query":         {r.URL.RawQuery, "r=1&timeout=1.5s&w=all"},
			"context":       {r.Header.Get(HeaderContext), "seen"},
			"content type":  {r.Header.Get("Content-Type"), "text/plain"},
			"if-match":      {r.Header.Get("If-Match"), `"e"`},
			"if-none-match": {r.Header.Get("If-None-Match"), "*"},
			"authorization": {r.Header.Get("Authorization"), "Bearer secret"},
		} {
			if pair[0] != pair[1] {
				t.Errorf("%s: %q, want %q", name, pair[0], pair[1])
			}
		}
		w.Header().Set(HeaderContext, "next")
		w.WriteHeader(http.StatusNoContent)
	})
	token, err := c.Put(t.Context(), "ks", "k", []byte("value"), CallOptions{
		R: "1", W: "all", Timeout: 1500 * time.Millisecond, Context: "seen", ContentType: "text/plain", IfMatch: `"e"`, IfNoneMatch: true,
	})
	if err != nil || token != "next" {
		t.Errorf("%q, %v", token, err)
	}
}

func TestDelete(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodDelete || r.Header.Get(HeaderContext) != "seen" {
			t.Errorf("%s %v", r.Method, r.Header)
		}
		w.Header().Set(HeaderContext, "next")
		w.WriteHeader(http.StatusNoContent)
	})
	if token, err := c.Delete(t.Context(), "ks", "k", CallOptions{Context: "seen"}); err != nil || token != "next" {
		t.Errorf("%q, %v", token, err)
	}
}

func TestGet(t *testing.T) {
	when := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(HeaderContext, "ctx")
		switch r.URL.Path {
		case "/v1/kv/ks/one":
			w.Header().Set(HeaderSiblings, "2")
			w.Header().Set(HeaderMerged, "sha")
			w.Header().Set("ETag", `"e"`)
			w.Header().Set("Content-Type", "text/plain")
			_, _ = w.Write([]byte("value"))
		case "/v1/kv/ks/many":
			if r.URL.Query().Get("resolve") != "false" || r.Header.Get("Accept") != "application/json" {
				t.Errorf("%s %v", r.URL, r.Header)
			}
			w.Header().Set(HeaderResolverError, "trap")
			w.WriteHeader(http.StatusMultipleChoices)
			_ = json.NewEncoder(w).Encode(map[string]any{"context": "ctx", "siblings": []Sibling{
				{Value: []byte("a"), ContentType: "x/y", Time: when}, {Deleted: true, Time: when},
			}})
		case "/v1/kv/ks/bad":
			w.WriteHeader(http.StatusMultipleChoices)
			_, _ = w.Write([]byte("no json"))
		case "/v1/kv/ks/gone":
			writeProblem(w, http.StatusNotFound, Error{Code: "not_found", Status: 404})
		default:
			writeProblem(w, http.StatusNotFound, Error{Code: "keyspace_unknown", Status: 404, Detail: "no keyspace"})
		}
	})
	v, err := c.Get(t.Context(), "ks", "one", CallOptions{})
	if err != nil || !v.Found || string(v.Bytes) != "value" || v.Context != "ctx" || v.Count != 2 || v.Merged != "sha" || v.ETag != `"e"` || v.ContentType != "text/plain" {
		t.Errorf("one: %+v, %v", v, err)
	}
	v, err = c.Get(t.Context(), "ks", "many", CallOptions{Raw: true})
	if err != nil || !v.Found || v.Bytes != nil || v.ResolverError != "trap" || len(v.Siblings) != 2 ||
		string(v.Siblings[0].Value) != "a" || !v.Siblings[0].Time.Equal(when) || !v.Siblings[1].Deleted {
		t.Errorf("many: %+v, %v", v, err)
	}
	if v, err = c.Get(t.Context(), "ks", "gone", CallOptions{}); err != nil || v.Found || v.Context != "ctx" {
		t.Errorf("gone: %+v, %v", v, err)
	}
	if _, err = c.Get(t.Context(), "ks", "bad", CallOptions{}); err == nil {
		t.Error("Get accepted siblings that are not JSON")
	}
	_, err = c.Get(t.Context(), "other", "k", CallOptions{})
	if e, ok := errors.AsType[*Error](err); !ok || e.Code != "keyspace_unknown" {
		t.Errorf("unknown keyspace: got %v, want keyspace_unknown", e)
	}
}

func TestErrorResponses(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/plain":
			w.WriteHeader(http.StatusBadGateway)
		case "/v1/malformed":
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = w.Write([]byte("{"))
		default:
			writeProblem(w, http.StatusServiceUnavailable, Error{Status: 503, Code: "quorum_unmet", Detail: "1 of 2", Retryable: true, MaybeStored: true})
		}
	})
	call := func(path string) error { return c.JSON(t.Context(), Request{Method: "GET", Path: path}, nil) }
	e, ok := errors.AsType[*Error](call("/v1/x"))
	if !ok || e.Status != 503 || !e.Retryable || !e.MaybeStored || e.Error() != "quorum_unmet (503): 1 of 2" {
		t.Errorf("%+v", e)
	}
	if e, ok := errors.AsType[*Error](call("/v1/plain")); !ok || e.Error() != "HTTP 502 Bad Gateway" {
		t.Errorf("%+v", e)
	}
	if err := call("/v1/malformed"); err == nil || !strings.Contains(err.Error(), "not JSON") {
		t.Errorf("%v", err)
	}
}

func TestListDecodesKeys(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if got := r.URL.Query().Encode(); got != "after=a%FF&limit=7&prefix=p" {
			t.Errorf("query %s", got)
		}
		_, _ = w.Write([]byte(`{"keys":[{"key":"plain"},{"key":""},{"key_base64":"/wA="}],"next":"n"}`))
	})
	p, err := c.List(t.Context(), "ks", "p", "a\xff", 7)
	if err != nil || !slices.Equal(p.Keys, []string{"plain", "", "\xff\x00"}) || p.Next != "n" {
		t.Errorf("%q, %v", p, err)
	}
	c = serve(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"keys":[{"key_base64":"?"}],"next":null}`)) // not base64
	})
	if _, err := c.List(t.Context(), "ks", "", "", 0); err == nil {
		t.Error("List accepted a key that is not base64")
	}
}

// After a refused connection, even a write that is not idempotent goes to the next endpoint.
func TestUnsentRequestFailsOver(t *testing.T) {
	var requests atomic.Int32
	s := httptest.NewServer(asNode(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusNoContent)
	}))
	t.Cleanup(s.Close)
	c := newClient(t, closedEndpoint(t), s.URL, closedEndpoint(t))
	for i := range 6 {
		if _, err := c.Put(t.Context(), "ks", "k", nil, CallOptions{}); err != nil {
			t.Errorf("put %d: %v", i, err)
		}
	}
	if requests.Load() != 6 {
		t.Errorf("%d of 6 puts arrived", requests.Load())
	}
}

// A write that may have been applied is not resent; a read is.
func TestWriteIsNotResentAfterDisconnect(t *testing.T) {
	first, one := disconnectingEndpoint(t)
	next, two := disconnectingEndpoint(t)
	c := newClient(t, first, next)
	if _, err := c.Put(t.Context(), "ks", "k", []byte("v"), CallOptions{}); err == nil {
		t.Fatal("Put succeeded without a response")
	}
	if n := one.Load() + two.Load(); n != 1 {
		t.Errorf("the put was sent %d times", n)
	}
	_, err := c.Do(t.Context(), Request{Path: Path("kv", "ks", "k")})
	if err == nil || strings.Contains(err.Error(), "\n") {
		t.Errorf("get: %v", err)
	}
	if one.Load() == 0 || two.Load() == 0 {
		t.Errorf("the get did not try both: %d, %d", one.Load(), two.Load())
	}
}

func TestConflictDoesNotFailOver(t *testing.T) {
	var requests atomic.Int32
	h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		writeProblem(w, http.StatusConflict, Error{Code: "conflict", Status: 409})
	})
	a, b := httptest.NewServer(asNode(h)), httptest.NewServer(asNode(h))
	t.Cleanup(a.Close)
	t.Cleanup(b.Close)
	_, err := newClient(t, a.URL, b.URL).Get(t.Context(), "ks", "k", CallOptions{})
	if e, ok := errors.AsType[*Error](err); !ok || e.Code != "conflict" || requests.Load() != 1 {
		t.Errorf("%v after %d requests", err, requests.Load())
	}
}
