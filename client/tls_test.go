package client

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"dynamo/internal/assert"
)

func TestWriteFailsOverAfterFailedHandshake(t *testing.T) {
	handler := asNode(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer secure.Close()
	c, err := New(Options{
		Endpoints: []string{"https://" + plain.Listener.Addr().String(), secure.URL},
		TLS:       secure.Client().Transport.(*http.Transport).TLSClientConfig,
	})
	assert.OK(t, err)
	for range 2 { // each endpoint is tried first once
		if _, err := c.Do(t.Context(), Request{Method: http.MethodPut, Path: "/v1/kv/ks/k"}); err != nil {
			t.Error(err)
		}
	}
}
