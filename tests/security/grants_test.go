package security

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
	"dynamo/tests/testissuer"
)

const (
	adminToken = "ops-token"
	issuerKey  = "0123456789abcdef0123456789abcdef"

	// grantsFile ends within the list of issuers, so that a test can add one.
	grantsFile = `secret: a-secret-of-the-cluster-under-test
tokens: [{name: ops, token: ` + adminToken + `, role: admin}]
keyspaces:
  - {name: notes, conflict: siblings}
  - {name: docs, conflict: resolver, resolver: rules.yaml, ancestors: true}
issuers:
  - {name: app, key_file: grants.key, keyspaces: [docs, notes]}
`
)

// startWithGrants starts a cluster with grantsFile, and waits until every node runs operations.
func startWithGrants(t testing.TB, nodes int, moreYAML string) *cluster {
	c := newCluster(t, nodes, grantsFile+moreYAML)
	c.Token = adminToken
	c.write("grants.key", issuerKey+"\n")
	c.write("rules.yaml", "count: sum\n")
	c.Start()
	c.WaitReady()
	for _, id := range c.IDs() {
		c.await(call{via: id, token: adminToken, request: "POST /v1/kv/docs/ready?w=all&sloppy=false", body: addOne}, 204)
	}
	return c
}

const addOne = `{"add":{"count":1}}`

// sign returns a token of the issuer "app" that outlasts the test.
func sign(subject string, grants ...testissuer.Object) string {
	return testissuer.Shared(issuerKey).Sign(testissuer.Claims("app", subject, time.Now().Add(24*time.Hour), grants...))
}

// call is an HTTP request to a node.
type call struct {
	via, token string
	// request is a method and a target, which is sent as it is.
	request string
	body    string
	header  map[string]string
}

type response struct {
	status int
	header http.Header
	body   string
}

// open sends a request. The caller must close the body of the response.
func (c *cluster) open(t assert.T, r call) *http.Response {
	t.Helper()
	method, target, _ := strings.Cut(r.request, " ")
	ctx, cancel := context.WithTimeout(context.Background(), 2*testcluster.Timeout)
	c.t.Cleanup(cancel)
	request, err := http.NewRequestWithContext(ctx, method, c.Node(r.via).URL(), strings.NewReader(r.body))
	assert.OK(t, err)
	request.URL.Opaque = target
	request.Header.Set("Authorization", "Bearer "+r.token)
	for name, value := range r.header {
		request.Header.Set(name, value)
	}
	resp, err := http.DefaultTransport.RoundTrip(request)
	assert.OK(t, err)
	return resp
}

// send sends a request and reads the response. It reads a watch until the event ready.
func (c *cluster) send(t assert.T, r call) response {
	t.Helper()
	resp := c.open(t, r)
	defer resp.Body.Close()
	return response{resp.StatusCode, resp.Header, readUntil(t, resp.Body, "event: ready\n")}
}

// readUntil reads until the end, or until the end of the event that contains the given text.
func readUntil(t assert.T, r io.Reader, text string) string {
	t.Helper()
	var all strings.Builder
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadString('\n')
		all.WriteString(line)
		if err == io.EOF || (line == "\n" && strings.Contains(all.String(), text)) {
			return all.String()
		}
		assert.OK(t, err)
	}
}

// expect sends a request that must get the given status.
func (c *cluster) expect(r call, status int) response {
	c.t.Helper()
	resp := c.send(c.t, r)
	if resp.status != status {
		c.t.Fatalf("%s via %s: status %d, want %d: %s", r.request, r.via, resp.status, status, resp.body)
	}
	return resp
}

// await repeats a request until it gets the given status.
func (c *cluster) await(r call, status int) (resp response) {
	c.t.Helper()
	testcluster.Eventually(c.t, r.request+" via "+r.via, func() error {
		resp = c.send(c.t, r)
		if resp.status != status {
			return fmt.Errorf("status %d, want %d: %s", resp.status, status, resp.body)
		}
		return nil
	})
	return resp
}

// TestUsersOfSharedKey checks that one writer of a key can neither cancel the writes of another, nor make
// the value unreadable.
func TestUsersOfSharedKey(t *testing.T) {
	c := startWithGrants(t, 3, "")
	grant := testissuer.PrefixGrant("docs", "write", "shared/")
	ann, bob := sign("ann", grant), sign("bob", grant)
	wantCount := func(key string, want int) {
		t.Helper()
		resp := c.await(call{via: "n3", token: ann, request: "GET /v1/kv/docs/" + key}, 200)
		var value struct{ Count int }
		assert.OK(t, json.Unmarshal([]byte(resp.body), &value))
		if value.Count != want {
			t.Errorf("%s is %s, want the count %d", key, resp.body, want)
		}
	}

	t.Log("Bob uses Ann's idempotency keys first")
	for i, idempotencyKey := range []string{"till/1", "order-17", strings.Repeat("x", 126) + "/2"} {
		key := fmt.Sprint("shared/", i)
		write := call{request: "POST /v1/kv/docs/" + key, body: addOne, header: map[string]string{"Idempotency-Key": idempotencyKey}}
		for _, step := range []struct{ via, token, wantReplayed string }{
			{"n1", bob, ""},
			{"n1", ann, ""},
			{"n2", sign("ann", grant, grant), "true"}, // Ann's retry, with a new token
		} {
			write.via, write.token = step.via, step.token
			if got := c.expect(write, 204).header.Get("Idempotent-Replayed"); got != step.wantReplayed {
				t.Errorf("%s via %s: Idempotent-Replayed is %q, want %q", idempotencyKey, step.via, got, step.wantReplayed)
			}
		}
		wantCount(key, 2)
	}

	t.Log("Bob writes with Ann's context and idempotency key first")
	const target = "/v1/kv/docs/shared/0"
	seen := c.await(call{via: "n1", token: ann, request: "GET " + target}, 200).header.Get("X-Dynamo-Context")
	header := map[string]string{"X-Dynamo-Context": seen, "Idempotency-Key": "save"}
	c.expect(call{via: "n1", token: bob, request: "PUT " + target, body: `{"count":12}`, header: header}, 204)
	c.expect(call{via: "n1", token: ann, request: "PUT " + target, body: `{"count":102}`, header: header}, 204)
	wantCount("shared/0", 112)
	c.expect(call{via: "n1", token: bob, request: "PUT /v1/kv/docs/shared/1", body: `{"count":0}`, header: header}, 400)

	t.Log("Bob writes values that the resolver cannot read")
	const unreadable = `"value_base64":"aGVsbG8="`
	change := map[string]string{"Content-Type": "application/vnd.dynamo.change+json"}
	batch := `{"op":"put","key":"shared/0",` + unreadable + "}\n" + `{"op":"put","key":"shared/new",` + unreadable + "}"
	for _, test := range []struct {
		call
		wantRefusals int
	}{
		{call{request: "PUT " + target, body: "hello"}, 1},
		{call{request: "POST " + target, body: "{" + unreadable + "}", header: change}, 1},
		{call{request: "POST /v1/kv/docs", body: batch}, 2},
	} {
		test.via, test.token = "n2", bob
		if resp := c.send(t, test.call); strings.Count(resp.body, `"code":"value_refused"`) != test.wantRefusals {
			t.Errorf("%s: got %d %s, want value_refused", test.request, resp.status, resp.body)
		}
	}
	wantCount("shared/0", 112)
	c.expect(call{via: "n2", token: adminToken, request: "PUT /v1/kv/docs/other", body: "hello"}, 204)
}

func TestWatchesEndWithTheirTokens(t *testing.T) {
	c := startWithGrants(t, 1, "")
	const watch, longPoll = "GET /v1/watch/notes?prefix=ann/", "GET /v1/kv/notes/ann/k?wait=5m"
	grant := testissuer.PrefixGrant("notes", "read", "ann/")

	t.Log("expiry")
	var token string
	var expires time.Time
	var stream *http.Response
	testcluster.Eventually(t, "open a watch before its token expires", func() error {
		expires = time.Now().Add(2 * time.Second).Truncate(time.Second)
		token = testissuer.Shared(issuerKey).Sign(testissuer.Claims("app", "ann", expires, grant))
		stream = c.open(t, call{via: "n1", token: token, request: watch})
		if stream.StatusCode != 200 {
			stream.Body.Close()
			return fmt.Errorf("status %d", stream.StatusCode)
		}
		return nil
	})
	// The wait is longer than the test's timeout, so only the expiry can end it.
	c.expect(call{via: "n1", token: token, request: longPoll}, 401)
	early := time.Until(expires)
	if early > 100*time.Millisecond { // timers and the wall clock may drift apart
		t.Errorf("the long poll ended %s before the token expired", early)
	}
	<-time.After(early)
	c.expect(call{via: "n1", token: adminToken, request: "PUT /v1/kv/notes/ann/late", body: "v"}, 204)
	wantEnd(t, stream, "ann/late")
	c.expect(call{via: "n1", token: token, request: watch}, 401)

	t.Log("a new key")
	const nextKey, reloaded = "next-" + issuerKey, "secret and token files reloaded"
	old := sign("ann", grant)
	stream = c.open(t, call{via: "n1", token: old, request: watch})
	readUntil(t, stream.Body, "event: ready")
	c.logsAfter(reloaded, func() { c.write("grants.key", nextKey+"\n"+issuerKey) }, c.Nodes...)
	next := strings.TrimSpace(c.run(true, ".", "dynamo token create -f cluster.yaml --issuer app --subject ann --grant notes:write:ann/* --ttl 1h"))
	c.expect(call{via: "n1", token: next, request: "PUT /v1/kv/notes/ann/during", body: "v"}, 204)
	if events := readUntil(t, stream.Body, "ann/during"); !strings.Contains(events, "ann/during") {
		t.Errorf("the watch ended although its key is still listed: %s", events)
	}

	t.Log("the old key is removed")
	c.logsAfter(reloaded, func() { c.write("grants.key", nextKey) }, c.Nodes...)
	c.expect(call{via: "n1", token: old, request: "GET /v1/whoami"}, 401)
	c.expect(call{via: "n1", token: next, request: "PUT /v1/kv/notes/ann/after", body: "v"}, 204)
	wantEnd(t, stream, "ann/after")

	t.Log("the issuer loses a keyspace")
	c.YAML = strings.Replace(c.YAML, "[docs, notes]", "[docs]", 1)
	c.WriteFile()
	c.logsAfter("issuers_changed=true", func() { assert.OK(t, c.Node("n1").Signal(syscall.SIGHUP)) }, c.Nodes...)
	c.expect(call{via: "n1", token: next, request: "GET /v1/kv/notes/ann/after"}, 403)
}

// wantEnd checks that the node ends a watch without an event for a key.
func wantEnd(t *testing.T, stream *http.Response, key string) {
	t.Helper()
	defer stream.Body.Close()
	events, err := io.ReadAll(stream.Body)
	if err != nil && err != io.ErrUnexpectedEOF {
		t.Errorf("the watch did not end: %v", err)
	}
	if strings.Contains(string(events), key) {
		t.Errorf("the watch has an event for %s:\n%s", key, events)
	}
}

func TestProviderRotatesKeyAndGoesDown(t *testing.T) {
	old, next := testissuer.RSA("old", 2048), testissuer.ECDSA("next")
	// An empty key set means that the provider is down.
	var keySet atomic.Value
	keySet.Store(testissuer.KeySet(old))
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		document := keySet.Load().(string)
		if document == "" {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprint(w, document)
	}))
	defer provider.Close()
	c := startWithGrants(t, 1, fmt.Sprintf(`  - name: login
    issuer: %s
    audience: shop
    jwks: %[1]s/keys
    grants: [{keyspace: notes, prefix: "{sub}/", role: write}]
`, provider.URL))
	put := func(key testissuer.Key, subject, target string) call {
		claims := testissuer.Claims(provider.URL, subject, time.Now().Add(time.Hour))
		claims["aud"] = "shop"
		return call{via: "n1", token: key.Sign(claims), request: "PUT /v1/kv/notes/" + target, body: "v"}
	}

	c.await(put(old, "ann", "ann/k"), 204)
	c.expect(put(old, "bob", "ann/k"), 403)
	c.expect(put(old, "ann/x", "ann/x/k"), 403)
	c.expect(put(next, "ann", "ann/k"), 401)

	keySet.Store(testissuer.KeySet(next))
	c.await(put(next, "ann", "ann/k"), 204)
	c.expect(put(old, "ann", "ann/k"), 401)

	c.logsAfter("failed to load the keys of an issuer", func() {
		keySet.Store("")
		c.expect(put(old, "ann", "ann/k"), 401)
	}, c.Nodes...)
	c.expect(put(next, "carl", "carl/k"), 204)
	if got := c.Metric("n1", `dynamo_issuer_reload_failing{issuer="login"}`); got != 1 {
		t.Errorf("dynamo_issuer_reload_failing = %v, want 1", got)
	}
	c.expect(call{via: "n1", request: "GET /metrics"}, 401)

	t.Log("the node restarts during the outage")
	c.Node("n1").Kill()
	c.Start()
	c.WaitReady()
	c.expect(put(next, "ann", "ann/k"), 503)
	keySet.Store(testissuer.KeySet(next))
	c.await(put(next, "ann", "ann/k"), 204)
}
