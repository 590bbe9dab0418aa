package api

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/api/grants"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/tests/testissuer"
)

const issuerKey = "0123456789abcdef0123456789abcdef"

// withIssuer adds the admin token and the issuer "app".
func withIssuer(t testing.TB) func(*Options) {
	v := grants.New(grants.Options{Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(v.Close)
	assert.OK(t, v.SetIssuers([]config.Issuer{{Name: "app", Keys: []string{issuerKey}, Keyspaces: []string{"ks", "other", "absent"}}}))
	return func(o *Options) {
		withAdminToken(o)
		o.Grants = v
	}
}

// bearer returns the Authorization header of a token of the issuer "app", which expires in 2100.
func bearer(subject string, grants ...testissuer.Object) string {
	claims := testissuer.Claims("app", subject, time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), grants...)
	return "Authorization: Bearer " + testissuer.Shared(issuerKey).Sign(claims)
}

// TestRoutesAreClosedToGrants sends a request to every route. Even the widest grant opens only the listed
// ones, and a grant for other keys opens none of those that name keys.
func TestRoutesAreClosedToGrants(t *testing.T) {
	openToGrants := []string{
		"GET " + valuePattern, "PUT " + valuePattern, "DELETE " + valuePattern, "POST " + valuePattern, "PATCH " + valuePattern,
		"GET " + keysPattern, "POST " + keysPattern, "GET /v1/watch/{keyspace}", "POST /v1/watch/{keyspace}", "GET /v1/whoami",
	}
	public := []string{"GET /healthz", "GET /readyz"}
	h := start(t, withIssuer(t), func(o *Options) { o.Faults, o.PrivateMetrics = newFakeAdmin(), true })
	widest := bearer("ann", testissuer.PrefixGrant("ks", "write", ""))
	elsewhere := bearer("ann", testissuer.PrefixGrant("other", "write", ""))
	var opened []string
	for _, r := range h.table() {
		target := strings.NewReplacer("{keyspace}", "ks", "{key}", "k").Replace(r.pattern)
		for _, e := range r.endpoints {
			route := e.method + " " + r.pattern
			if slices.Contains(public, route) {
				continue
			}
			if h.do(t, e.method, target, "", widest).StatusCode != 403 {
				opened = append(opened, route)
			}
			if a := h.do(t, e.method, target, "", elsewhere); a.StatusCode != 403 && r.pattern != "/v1/whoami" {
				t.Errorf("%s with a grant for another keyspace: status %d, want 403", route, a.StatusCode)
			}
		}
	}
	if !slices.Equal(opened, openToGrants) {
		t.Errorf("routes that accept grants:\n%q\nwant\n%q", opened, openToGrants)
	}
	if call := h.admin.last(); call != "" {
		t.Errorf("a request with a grant caused the call %q", call)
	}
	for _, request := range []string{"GET /v1/unknown", "DELETE /v1/cluster", "GET /v1/kv/KS/k", "GET /v1/kv/unknown/k", "HEAD /v1/cluster"} {
		method, target, _ := strings.Cut(request, " ")
		if a := h.do(t, method, target, "", widest); a.StatusCode != 403 {
			t.Errorf("%s: status %d, want 403", request, a.StatusCode)
		}
	}
}

func TestGrantRoles(t *testing.T) {
	h := start(t, withIssuer(t))
	const change = "Content-Type: Application/Vnd.Dynamo.Change+JSON; charset=utf-8"
	line := func(fields string) string { return `{"key":"k",` + fields + `}` }
	const update = `"op":"update","value_base64":"e30="`
	roles := []string{"read", "update", "write"}
	for _, test := range []struct{ needs, method, body, header string }{
		{"read", "GET", "", ""},
		{"read", "HEAD", "", ""},
		{"read", "batch", line(`"op":"get"`), ""},
		{"update", "POST", "{}", ""},
		{"update", "POST", "{}", "Idempotency-Key: a/1"},
		{"update", "PATCH", "{}", "Content-Type: " + mediaMergePatch},
		{"update", "batch", line(update), ""},
		{"write", "POST", "{}", "X-Dynamo-TTL: 0"},
		{"write", "POST", "{}", "x-dynamo-meta-owner:"},
		{"write", "POST", `{"value_base64":""}`, change},
		{"write", "PUT", "v", ""},
		{"write", "DELETE", "", ""},
		{"write", "batch", line(update + `,"ttl":0`), ""},
		{"write", "batch", line(update + `,"expires":"2099-01-01T00:00:00Z"`), ""},
		{"write", "batch", line(update + `,"meta":{"a":"b"}`), ""},
		{"write", "batch", line(`"op":"update","value_base64":"eyJ2YWx1ZV9iYXNlNjQiOiIifQ==","content_type":"` + mediaChange + `"`), ""},
		{"write", "batch", line(`"op":"put","value_base64":""`), ""},
		{"write", "batch", line(`"op":"delete"`), ""},
	} {
		for i, role := range roles {
			h.do(t, "PUT", "/v1/kv/ks/k?return=value", "v", "Authorization: Bearer ops-secret")
			headers := []string{bearer("ann", testissuer.KeyGrant("ks", role, "k"))}
			if test.header != "" {
				headers = append(headers, test.header)
			}
			var status int
			if test.method == "batch" {
				a := h.do(t, "POST", "/v1/kv/ks", test.body, headers...).want(t, 200)
				_, err := fmt.Sscanf(string(a.body), `{"status":%d`, &status)
				assert.OK(t, err)
			} else {
				status = h.do(t, test.method, "/v1/kv/ks/k", test.body, headers...).StatusCode
			}
			if allowed := i >= slices.Index(roles, test.needs); (allowed && status >= 400) || (!allowed && status != 403) {
				t.Errorf("%+v with the role %s: status %d", test, role, status)
			}
		}
	}
}

// writeRecorder records the writes that reach a KV.
type writeRecorder struct {
	KV
	mu     sync.Mutex
	writes []coordinator.WriteRequest
}

func (w *writeRecorder) Write(ctx context.Context, r coordinator.WriteRequest) (coordinator.Response, error) {
	w.mu.Lock()
	w.writes = append(w.writes, r)
	w.mu.Unlock()
	return w.KV.Write(ctx, r)
}

func (w *writeRecorder) last() coordinator.WriteRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writes[len(w.writes)-1]
}

func TestDeviceKeysAreTheSameForAllUsers(t *testing.T) {
	kv := &writeRecorder{KV: newFakeKV()}
	h := start(t, withIssuer(t), func(o *Options) { o.KV = kv })
	shared := testissuer.KeyGrant("ks", "write", "k")
	send := func(authorization, key string) coordinator.WriteRequest {
		h.do(t, "POST", "/v1/kv/ks/k", "{}", authorization, "Idempotency-Key: "+key)
		return kv.last()
	}
	// Stored receipts depend on this string.
	const key, stored = "dynamo-device:secret/7", "dynamo-device:NVG4kwpD86-1oitlqcdv/7"
	for _, authorization := range []string{"Authorization: Bearer ops-secret", bearer("ann", shared), bearer("bob", shared)} {
		if got := send(authorization, key); got.IdempotencyKey != stored || got.IsKeyOfUser {
			t.Errorf("got %q and IsKeyOfUser %t, want %q", got.IdempotencyKey, got.IsKeyOfUser, stored)
		}
		if got := send(authorization, stored); got.IdempotencyKey == stored {
			t.Errorf("a client that knows the stored key can use it")
		}
	}
	if !send(bearer("ann", shared), "till/7").IsKeyOfUser {
		t.Errorf("the key of a user is not marked, so its late retry by another user would be stored")
	}
}

func TestGrantWritesAreRestricted(t *testing.T) {
	kv := &writeRecorder{KV: newFakeKV()}
	h := start(t, withIssuer(t), func(o *Options) { o.KV = kv })
	shared := testissuer.KeyGrant("ks", "write", "k")
	for _, test := range []struct{ method, target, body string }{
		{"PUT", "/v1/kv/ks/k", "v"},
		{"POST", "/v1/kv/ks/k", "{}"},
		{"DELETE", "/v1/kv/ks/k", ""},
		{"POST", "/v1/kv/ks", `{"op":"put","key":"k","value_base64":""}`},
		{"POST", "/v1/kv/ks", `{"op":"update","key":"k","value_base64":"","idempotency_key":"own/1"}`},
	} {
		send := func(authorization string) coordinator.WriteRequest {
			h.do(t, test.method, test.target, test.body, authorization, "Idempotency-Key: till/1")
			return kv.last()
		}
		static, ann, bob := send("Authorization: Bearer ops-secret"), send(bearer("ann", shared)), send(bearer("bob", shared))
		renewed := send(bearer("ann", shared, shared))
		if static.CheckValue || !ann.CheckValue {
			t.Errorf("%+v: CheckValue is %t for a static token and %t for a grant", test, static.CheckValue, ann.CheckValue)
		}
		isOwn := ann.IdempotencyKey != bob.IdempotencyKey && ann.IdempotencyKey != static.IdempotencyKey
		if !isOwn || ann.IdempotencyKey != renewed.IdempotencyKey {
			t.Errorf("%+v: idempotency keys: static %q, Ann %q and %q, Bob %q",
				test, static.IdempotencyKey, ann.IdempotencyKey, renewed.IdempotencyKey, bob.IdempotencyKey)
		}
	}
}

func TestGrantErrorsHaveNoInternalDetails(t *testing.T) {
	h := start(t, withIssuer(t))
	for _, cause := range []*problem.Error{
		{Code: problem.QuorumUnmet, Detail: "n2: dial tcp SECRET", Retryable: true},
		{Code: problem.Internal, Detail: "the record before SECRET is corrupt"},
	} {
		h.kv.setBefore(func(context.Context, []byte) error { return cause })
		for target, body := range map[string]string{"/v1/kv/ks/k": "{}", "/v1/kv/ks": `{"op":"get","key":"k"}`} {
			if a := h.do(t, "POST", target, body, "Authorization: Bearer ops-secret"); !strings.Contains(string(a.body), "SECRET") {
				t.Errorf("%s with a static token lacks the detail: %s", target, a.body)
			}
			a := h.do(t, "POST", target, body, bearer("ann", testissuer.KeyGrant("ks", "write", "k")))
			if strings.Contains(string(a.body), "SECRET") || !strings.Contains(string(a.body), `"code":"`+string(cause.Code)) {
				t.Errorf("%s with a grant: got %s, want the code %s without the detail", target, a.body, cause.Code)
			}
		}
	}
}

func TestWhoAmIWithGrants(t *testing.T) {
	h := start(t, withIssuer(t))
	token := bearer("ann", testissuer.PrefixGrant("ks", "read", ""), testissuer.KeyGrant("ks", "update", "k"), testissuer.KeyGrant("carts", "read", "k"))
	const want = `{"name":"ann","role":"update","keyspaces":["ks"],"issuer":"app","expires":"2100-01-01T00:00:00Z",` +
		`"grants":[{"keyspace":"ks","prefix":"","role":"read"},{"keyspace":"ks","key":"k","role":"update"}],` +
		`"ignored_grants":["the claim dynamo[2]: \"carts\" is not one of the keyspaces of issuer app"]}`
	if got := strings.TrimSpace(string(h.do(t, "GET", "/v1/whoami", "", token).want(t, 200).body)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	h.do(t, "GET", "/v1/whoami", "", token+"x").problem(t, 401, "unauthorized")
	h.do(t, "GET", "/v1/whoami", "", "Authorization: Bearer unknown").problem(t, 401, "unauthorized")
}

func TestPrivateMetrics(t *testing.T) {
	h := start(t, func(o *Options) {
		o.PrivateMetrics = true
		o.Tokens = []config.Token{
			{Name: "all", Token: "all", Role: config.RoleRead},
			{Name: "some", Token: "some", Role: config.RoleAdmin, Keyspaces: []string{"ks"}},
		}
	})
	h.do(t, "GET", "/metrics", "").problem(t, 401, "unauthorized")
	h.do(t, "GET", "/metrics", "", "Authorization: Bearer some").problem(t, 403, "forbidden")
	h.do(t, "GET", "/metrics", "", "Authorization: Bearer all").want(t, 200)
	h.do(t, "GET", "/readyz", "").want(t, 200)
}
