package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"dynamo/node/api/door"
	"dynamo/node/config"
)

// Responses with stored values disable scripts and content sniffing.
func TestStoredHTMLIsSandboxed(t *testing.T) {
	h := start(t)
	page := "<script>fetch('/v1/cluster/remove',{method:'POST'})</script>"
	put := h.do(t, "PUT", "/v1/kv/ks/page", page, "Content-Type: text/html").want(t, 204)
	h.do(t, "PUT", "/v1/kv/ks/two", page, "Content-Type: text/html").want(t, 204)
	h.do(t, "PUT", "/v1/kv/ks/two", page, "Content-Type: text/html").want(t, 204)
	h.kv.setBefore(func(_ context.Context, key []byte) error {
		if string(key) == "broken" {
			return errors.New("a bug")
		}
		return nil
	})
	etag := "If-None-Match: " + put.Header.Get("ETag")
	for _, c := range []struct {
		target string
		status int
		header string
	}{
		{"/v1/kv/ks/page", 200, ""},
		{"/v1/kv/ks/?key=page", 200, ""},
		{"/v1/kv/ks/page", 304, etag},
		{"/v1/kv/ks/two", 300, ""},
		{"/v1/kv/ks/two", 300, "Accept: application/json"},
		{"/v1/kv/ks/none", 404, ""},
		{"/v1/kv/ks/page?r=x", 400, ""},
		{"/v1/kv/ks/%zz", 400, ""},
		{"/v1/kv/ks/broken", 500, ""},
	} {
		headers := []string{"Accept-Language: en"}
		if c.header != "" {
			headers = append(headers, c.header)
		}
		for _, method := range []string{"GET", "HEAD"} {
			a := h.do(t, method, c.target, "", headers...).want(t, c.status)
			if got := a.Header.Values("Content-Security-Policy"); len(got) != 1 || got[0] != "sandbox" {
				t.Errorf("%s %s: %d with the policy %q", method, c.target, c.status, got)
			}
		}
	}
	if a := h.do(t, "PUT", "/v1/kv/ks/page?return=value", page).want(t, 300); a.Header.Get("Content-Security-Policy") != "sandbox" {
		t.Errorf("a write that returns the value: %v", a.Header)
	}
}

// This test covers each kind of response. testServer.do checks the header in all other tests.
func TestNoSniffHeader(t *testing.T) {
	h := start(t)
	h.do(t, "GET", "/v1/kv/ks?values=true", "").want(t, 200)
	h.do(t, "POST", "/v1/kv/ks", `{"op":"get","key":"<script>"}`).want(t, 200)
	h.do(t, "GET", "/v1/keyspaces/ks/resolver", "", "Accept: application/wasm").want(t, 200)
	h.do(t, "GET", "/none", "").want(t, 404)
	if a := dial(t, h.addr).send("nonsense\r\n\r\n").read("GET").want(t, 400); a.Header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("broken HTTP: %v", a.Header)
	}
	if !strings.Contains(string(h.refusal(door.ErrLimit)), "\r\nX-Content-Type-Options: nosniff\r\n") {
		t.Errorf("too many connections: %s", h.refusal(door.ErrLimit))
	}
}

// The requests are those that a browser sends for a form or a simple fetch.
func TestCrossOriginWritesAreRejected(t *testing.T) {
	change := []struct{ method, target, body string }{
		{"POST", "/v1/cluster/remove", `{"id":"n2"}`},
		{"POST", "/v1/kv/ks", `{"op":"put","key":"k","value_base64":"aGk="}`},
		{"PUT", "/v1/kv/ks/k", "v"},
		{"DELETE", "/v1/keyspaces/other", ""},
		{"POST", "/v1/keyspaces/ks/resolver/release", ""},
		{"PUT", "/v1/keyspaces/ks/resolver", strings.Repeat("x", 2*prefetchBytes)}, // refused at its headers
	}
	h := start(t)
	for _, site := range []string{"cross-site", "same-site"} {
		for _, c := range change {
			a := h.do(t, c.method, c.target, c.body, "Content-Type: text/plain", "Sec-Fetch-Site: "+site)
			if p := a.problem(t, 403, "forbidden"); !strings.Contains(p["detail"].(string), site) {
				t.Errorf("%s %s: %v", c.method, c.target, p["detail"])
			}
		}
		h.do(t, "GET", "/v1/kv/ks", "", "Sec-Fetch-Site: "+site).want(t, 200) // a link
	}
	if last := h.admin.last(); last != "" {
		t.Errorf("a rejected request was executed: %s", last)
	}
	h.do(t, "GET", "/v1/kv/ks/k", "").want(t, 404)
	h.do(t, "GET", "/v1/keyspaces/other", "").want(t, 200)
	for _, headers := range [][]string{nil, {"Sec-Fetch-Site: same-origin"}, {"Sec-Fetch-Site: none"}, {"Origin: http://x"}} {
		for _, c := range change[:3] {
			if a := h.do(t, c.method, c.target, c.body, headers...); a.StatusCode > 299 {
				t.Errorf("%s %s with %q: %d %s", c.method, c.target, headers, a.StatusCode, a.body)
			}
		}
	}
	// A token does not exempt the request, because a proxy may add one to every request.
	guarded := start(t, func(o *Options) { o.Tokens = []config.Token{{Name: "ops", Token: "secret", Role: config.RoleAdmin}} })
	guarded.do(t, "PUT", "/v1/kv/ks/k", "v", "Authorization: Bearer secret", "Sec-Fetch-Site: cross-site").problem(t, 403, "forbidden")
}

func TestOriginWithoutFetchMetadata(t *testing.T) {
	h := start(t)
	for _, origin := range []string{"http://page.test", "http://x:8080", "null"} {
		h.do(t, "POST", "/v1/kv/ks", `{"op":"put","key":"k","value_base64":"aGk="}`, "Origin: "+origin).problem(t, 403, "forbidden")
	}
	h.do(t, "GET", "/v1/kv/ks/k", "").want(t, 404)
}

func TestHostCheck(t *testing.T) {
	hosts := func(o *Options) { o.Hosts = []string{"db.test"} }
	open, withTokens := start(t, hosts), start(t, hosts, withAdminToken)
	const request = "GET /v1/whoami HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer ops-secret\r\n\r\n"
	for host, status := range map[string]int{
		"127.0.0.1:1": 200, "[::1]:1": 200, "localhost:1": 200, "a.localhost": 200, "DB.test.:1": 200, "upstream": 200,
		"page.test": 403, "localhost.page.test:1": 403, "127.0.0.1.page.test": 403,
	} {
		dial(t, open.addr).send(request, host).read("GET").want(t, status)
		dial(t, withTokens.addr).send(request, host).read("GET").want(t, 200)
	}
}
