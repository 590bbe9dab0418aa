package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"dynamo/internal/assert"
)

func TestOnlyAnAbandonedWriteResetsItsConnection(t *testing.T) {
	large := make([]byte, maxDirectBodyBytes+1) // net/http sends it
	for _, tc := range []struct {
		method                 string
		body                   []byte
		isAnswered, wantsReset bool
	}{
		{method: http.MethodPut, wantsReset: true},
		{method: http.MethodDelete, wantsReset: true},
		{method: http.MethodPut, body: large, wantsReset: true},
		{method: http.MethodGet},
		{method: http.MethodHead},
		{method: http.MethodPut, isAnswered: true},
		{method: http.MethodPut, body: large, isAnswered: true},
	} {
		for scheme, newServer := range map[string]func(http.Handler) *httptest.Server{"http": httptest.NewServer, "https": httptest.NewTLSServer} {
			t.Run(fmt.Sprint(scheme, " ", tc.method, " ", len(tc.body), tc.isAnswered), func(t *testing.T) {
				ctx, giveUp := context.WithCancel(t.Context())
				defer giveUp()
				ended := make(chan error, 1)
				server := newServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					socket, _, err := http.NewResponseController(w).Hijack()
					assert.OK(t, err)
					defer socket.Close()
					if tc.isAnswered {
						_, _ = io.WriteString(socket, "HTTP/1.1 204 No Content\r\nX-Dynamo-Node: n1\r\nConnection: close\r\n\r\n")
					} else {
						giveUp()
					}
					if stream, ok := socket.(*tls.Conn); ok {
						socket = stream.NetConn()
					}
					_, err = io.Copy(io.Discard, socket)
					ended <- err
				}))
				defer server.Close()
				c, err := New(Options{Endpoints: []string{server.URL}, TLS: server.Client().Transport.(*http.Transport).TLSClientConfig})
				assert.OK(t, err)
				_, err = c.Do(ctx, Request{Method: tc.method, Path: "/v1/kv/ks/k", Body: tc.body})
				if end := <-ended; (err == nil) != tc.isAnswered || errors.Is(end, syscall.ECONNRESET) != tc.wantsReset {
					t.Errorf("the call ended with %v, and its connection with %v", err, end)
				}
			})
		}
	}
}
