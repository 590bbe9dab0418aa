package api

import (
	"strings"
	"testing"
)

func TestCORS(t *testing.T) {
	const origin, token = "https://app.test", "Authorization: Bearer ops-secret"
	h := start(t, withAdminToken, func(o *Options) { o.CORSOrigins = []string{origin} })
	expect := func(a testResponse, header, want string) {
		t.Helper()
		if !strings.Contains(a.Header.Get(header), want) || a.Header.Get("Access-Control-Allow-Origin") != origin {
			t.Errorf("want the origin, and %q in %s: %v", want, header, a.Header)
		}
	}
	const preflight = "Access-Control-Request-Method: PUT"
	a := h.do(t, "OPTIONS", "/v1/kv/ks/k?w=2", "", "Origin: "+origin, preflight, "Access-Control-Request-Headers: authorization,x-dynamo-context")
	expect(a.want(t, 204), "Access-Control-Allow-Headers", "authorization,x-dynamo-context")
	// The browser reuses this preflight for writes with other headers.
	expect(a, "Access-Control-Allow-Headers", headerIdempotencyKey)
	expect(a, "Access-Control-Allow-Headers", headerRetryAge)
	expect(a, "Access-Control-Allow-Headers", "*")
	expect(a, "Access-Control-Max-Age", "7200")
	a = h.do(t, "PUT", "/v1/kv/ks/k", "v", "Origin: "+origin, "Sec-Fetch-Site: cross-site", token)
	expect(a.want(t, 204), "Access-Control-Expose-Headers", "X-Dynamo-Context")
	expect(h.do(t, "PUT", "/v1/kv/ks/k", "v", "Origin: "+origin, preflight).want(t, 401), "Vary", "Origin")
	expect(h.do(t, "GET", "/", "", "Origin: "+origin), "Vary", "Accept-Encoding, Origin")

	for method, status := range map[string]int{"OPTIONS": 403, "PUT": 403, "GET": 200} {
		a := h.do(t, method, "/v1/kv/ks/k", "", "Origin: https://app.test.other.test", preflight, token).want(t, status)
		if got := a.Header.Get("Access-Control-Allow-Origin"); got != "" {
			t.Errorf("%s from an unlisted origin allows %q, want %q", method, got, "")
		}
	}
}
