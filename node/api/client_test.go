package api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// rawConn is a raw connection to the server, without an HTTP client.
type rawConn struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

func dial(t testing.TB, addr string) *rawConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	assert.OK(t, err)
	return newRawConn(t, c)
}

func newRawConn(t testing.TB, c net.Conn) *rawConn {
	t.Helper()
	t.Cleanup(func() { c.Close() })
	assert.OK(t, c.SetDeadline(time.Now().Add(time.Minute)))
	return &rawConn{t, c, bufio.NewReader(c)}
}

func (w *rawConn) send(format string, args ...any) *rawConn {
	w.t.Helper()
	if _, err := fmt.Fprintf(w.Conn, format, args...); err != nil {
		w.t.Fatalf("send: %v", err)
	}
	return w
}

type testResponse struct {
	*http.Response
	body []byte
}

// read reads the response to a request with the given method.
func (w *rawConn) read(method string) testResponse {
	w.t.Helper()
	resp, err := http.ReadResponse(w.r, &http.Request{Method: method})
	if err != nil {
		w.t.Fatalf("read response: %v", err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatalf("read body: %v", err)
	}
	return testResponse{resp, body}
}

// wantClosed checks that the server closes the connection without sending more data.
func (w *rawConn) wantClosed() {
	w.t.Helper()
	if b, err := io.ReadAll(w.r); err != nil || len(b) > 0 {
		w.t.Errorf("got %q, %v; want a closed connection", b, err)
	}
}

// do sends one request without escaping its target. Headers are "Name: value" lines.
func (h *testServer) do(t testing.TB, method, target, body string, headers ...string) testResponse {
	t.Helper()
	w := dial(t, h.addr)
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: x\r\n", method, target)
	if body != "" || method == "PUT" || method == "POST" {
		fmt.Fprintf(&b, "Content-Length: %d\r\n", len(body))
	}
	for _, l := range headers {
		b.WriteString(l + "\r\n")
	}
	b.WriteString("Connection: close\r\n\r\n" + body)
	w.send("%s", b.String())
	a := w.read(method)
	if a.Header.Get("X-Dynamo-Node") != "n1" || a.Header.Get("X-Request-Id") == "" {
		t.Errorf("%s %s: %d lacks X-Dynamo-Node or X-Request-Id: %v", method, target, a.StatusCode, a.Header)
	}
	if got := a.Header.Values("X-Content-Type-Options"); len(got) != 1 || got[0] != "nosniff" {
		t.Errorf("%s %s: %d with X-Content-Type-Options %q", method, target, a.StatusCode, got)
	}
	return a
}

func (a testResponse) want(t testing.TB, status int) testResponse {
	t.Helper()
	if a.StatusCode != status {
		t.Fatalf("status %d, want %d: %s", a.StatusCode, status, a.body)
	}
	return a
}

// problem checks that the response is a problem document with the given status and code.
func (a testResponse) problem(t testing.TB, status int, code string) map[string]any {
	t.Helper()
	a.want(t, status)
	if ct := a.Header.Get("Content-Type"); ct != "application/problem+json" {
		t.Errorf("content type %q, want %q", ct, "application/problem+json")
	}
	m := map[string]any{}
	if err := json.Unmarshal(a.body, &m); err != nil {
		t.Fatalf("%v: %s", err, a.body)
	}
	if m["code"] != code || m["status"] != float64(status) || m["title"] == "" || m["detail"] == "" || m["type"] != "about:blank" {
		t.Errorf("problem %s, want %d %s", a.body, status, code)
	}
	if m["request_id"] != a.Header.Get("X-Request-Id") {
		t.Errorf("request_id %v, header %s", m["request_id"], a.Header.Get("X-Request-Id"))
	}
	return m
}

func (a testResponse) json(t testing.TB, into any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(a.body))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		t.Fatalf("%v: %s", err, a.body)
	}
}
