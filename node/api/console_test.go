package api

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
)

// wantConsoleHeaders checks the headers that the console relies on.
func wantConsoleHeaders(t *testing.T, a testResponse) {
	t.Helper()
	for name, want := range map[string]string{
		"Content-Security-Policy": "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
		"X-Content-Type-Options":  "nosniff",
		"Referrer-Policy":         "no-referrer",
		"Cache-Control":           "no-cache",
	} {
		if got := a.Header.Values(name); len(got) != 1 || got[0] != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestConsole(t *testing.T) {
	h := start(t)
	for path, want := range map[string]string{
		"/": "text/html; charset=utf-8", "/app.js": "text/javascript; charset=utf-8",
		"/style.css": "text/css; charset=utf-8", "/icon.svg": "image/svg+xml",
	} {
		plain := h.do(t, "GET", path, "").want(t, 200)
		wantConsoleHeaders(t, plain)
		if got := plain.Header.Get("Content-Type"); got != want {
			t.Errorf("%s: content type %s, want %s", path, got, want)
		}
		packed := h.do(t, "GET", path, "", "Accept-Encoding: br, gzip").want(t, 200)
		r, err := gzip.NewReader(bytes.NewReader(packed.body))
		if err != nil {
			t.Fatal(path, err)
		}
		if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, plain.body) || packed.Header.Get("Content-Encoding") != "gzip" {
			t.Errorf("%s: decompressed content differs: %v, %v", path, err, packed.Header)
		}
		refused := h.do(t, "GET", path, "", "Accept-Encoding: gzip;q=0").want(t, 200)
		if !bytes.Equal(refused.body, plain.body) {
			t.Errorf("%s: compressed for a client that refuses it", path)
		}
		head := h.do(t, "HEAD", path, "", "Accept-Encoding: gzip").want(t, 200)
		if len(head.body) > 0 || head.ContentLength != int64(len(packed.body)) || head.Header.Get("ETag") != packed.Header.Get("ETag") {
			t.Errorf("%s: HEAD gives %d bytes, %v", path, len(head.body), head.Header)
		}
		fresh := h.do(t, "GET", path, "", "Accept-Encoding: gzip", "If-None-Match: "+packed.Header.Get("ETag")).want(t, 304)
		wantConsoleHeaders(t, fresh)
		if fresh.Header.Get("Vary") != "Accept-Encoding" {
			t.Errorf("%s: %v", path, fresh.Header)
		}
		h.do(t, "GET", path, "", "If-None-Match: "+packed.Header.Get("ETag")).want(t, 200) // the other encoding
	}
	for _, path := range []string{"/index.html", "/none.js", "/files/app.js", "/app.js/", "//app.js", "/../app.js", "/%61pp.js", "/metric"} {
		a := h.do(t, "GET", path, "")
		a.problem(t, 404, "not_found")
		wantConsoleHeaders(t, a)
	}
	post := h.do(t, "POST", "/", "")
	post.problem(t, 405, "method_not_allowed")
	if got := post.Header.Get("Allow"); got != "GET, HEAD" {
		t.Errorf("Allow: got %s, want %s", got, "GET, HEAD")
	}
	if a := h.do(t, "GET", "/metrics", "").want(t, 200); !strings.Contains(string(a.body), `method="HEAD",route="/",status="200"} 4`) {
		t.Error("console files do not share one route label in the metrics")
	}
}
