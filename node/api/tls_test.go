package api

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/node/config"
	"dynamo/tests/memnet"
	"dynamo/tests/testcerts"
)

const healthRequest = "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"

func dialTLS(t *testing.T, addr string, ca *testcerts.CA) (*rawConn, *tls.Conn) {
	t.Helper()
	c, err := tls.Dial("tcp", addr, ca.ClientConfig())
	assert.OK(t, err)
	return newRawConn(t, c), c
}

func withAdminToken(o *Options) {
	o.Tokens = []config.Token{{Name: "ops", Token: "ops-secret", Role: config.RoleAdmin}}
}

func TestTLSBodies(t *testing.T) {
	ca := testcerts.New(t, time.Now)
	h := start(t, func(o *Options) { o.TLS = ca.Source("n1") })
	for chunks, status := range map[string]int{"1\r\na\r\n0\r\n\r\n": 204, "1\r\na\r\n": 400} {
		w, c := dialTLS(t, h.addr, ca)
		w.send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%s", chunks)
		assert.OK(t, c.CloseWrite())
		w.read("PUT").want(t, status)
	}
	// The response must arrive although the body is not read.
	w, _ := dialTLS(t, h.addr, ca)
	w.send("PUT /none HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n%s", strings.Repeat("x", 100000)).read("PUT").want(t, 404)
}

func TestTLSShutdownFinishesActiveRequest(t *testing.T) {
	ca := testcerts.New(t, time.Now)
	h := start(t, func(o *Options) { o.TLS = ca.Source("n1") })
	w, _ := dialTLS(t, h.addr, ca)
	w.send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n").read("PUT").want(t, 100)
	assert.OK(t, h.door.Shutdown())
	w.send("v").read("PUT").want(t, 204)
}

func TestTLSRenewalKeepsConnections(t *testing.T) {
	oldCA, newCA := testcerts.New(t, time.Now), testcerts.New(t, time.Now)
	files, renewed := oldCA.Issue("n1"), newCA.Issue("n1")
	files.CA = ""
	source, err := certs.Load(files)
	assert.OK(t, err)
	h := start(t, func(o *Options) { o.TLS = source })
	before, _ := dialTLS(t, h.addr, oldCA)
	assert.OK(t, errors.Join(os.Rename(renewed.Cert, files.Cert), os.Rename(renewed.Key, files.Key)))
	if _, err := source.Reload(); err != nil {
		t.Fatal(err)
	}
	after, _ := dialTLS(t, h.addr, newCA)
	before.send(healthRequest).read("GET").want(t, 200)
	after.send(healthRequest).read("GET").want(t, 200)
}

func TestTLSHandshakeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		h := startOn(t, network.Listen(), func(o *Options) { o.TLS = testcerts.New(t, time.Now).Source("n1") })
		c, err := network.DialContext(t.Context(), "tcp", h.addr)
		assert.OK(t, err)
		began := time.Now()
		_, err = io.ReadAll(newRawConn(t, c).send("\x16\x03").r)
		if took := time.Since(began); err != nil || took != h.opts.Limits.ClientTimeout {
			t.Errorf("closed after %v with %v, want client_timeout", took, err)
		}
		if err := h.Close(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute) // fasthttp's worker pool sleeps before it sees the shutdown
	})
}

func TestUnauthenticatedConnections(t *testing.T) {
	ca := testcerts.New(t, time.Now)
	var hours atomic.Int64
	h := start(t, withAdminToken, func(o *Options) {
		o.TLS, o.Limits.MaxConnections = ca.Source("n1"), 2
		o.Now = func() time.Time { return time.Unix(3600*hours.Load(), 0) }
	})
	const withToken = "GET /v1/whoami HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer ops-secret\r\n\r\n"
	connect := func(request string, status int) *rawConn {
		t.Helper()
		w, _ := dialTLS(t, h.addr, ca)
		w.send("%s", request).read("GET").want(t, status)
		return w
	}
	authenticated, anonymous := connect(withToken, 200), connect(healthRequest, 200)
	beyondLimit := connect(withToken, 200)
	beyondLimit.wantClosed() // an administrator is served from the reserve, for one request

	hours.Add(1)
	successor := connect(healthRequest, 200)
	if _, err := anonymous.r.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("the evicted connection reads %v, want EOF", err)
	}

	hours.Add(1)
	if !successor.send(healthRequest).read("GET").want(t, 200).Close {
		t.Error("an old connection without a token is kept alive")
	}
	if authenticated.send(healthRequest).read("GET").want(t, 200).Close {
		t.Error("an authenticated connection is closed")
	}
}
