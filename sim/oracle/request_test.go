package oracle

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// A node that dies before it answers may have stored the write. If the transport sent the write again, Send would see
// only the refused connection of that second attempt.
func TestWriteToDyingNodeMayBeStored(t *testing.T) {
	for _, q := range []Request{
		{Method: http.MethodDelete},
		{Method: http.MethodDelete, IdempotencyKey: "key"},
		{Method: http.MethodPut, IdempotencyKey: "key"},
		{Method: http.MethodPut, IdempotencyKey: "key", Body: []byte("{}")},
	} {
		received := make(chan string, 1)
		node := httptest.NewUnstartedServer(nil)
		node.Config.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				received <- r.Header.Get("Idempotency-Key")
				_ = node.Listener.Close()
				panic(http.ErrAbortHandler)
			}
		})
		node.Start()
		t.Cleanup(node.Close)
		transport, host := node.Client().Transport, node.Listener.Addr().String()

		// The transport repeats only a request on a connection that it has used before.
		if r := (Request{Method: http.MethodGet}).Send(t.Context(), transport, host); r.Status != http.StatusOK {
			t.Fatalf("GET: %v", r)
		}
		if r := q.Send(t.Context(), transport, host); r.outcome() != unknown {
			t.Errorf("%s with the key %q and the body %q: %v, want an unknown outcome", q.Method, q.IdempotencyKey, q.Body, r)
		}
		if key := <-received; key != q.IdempotencyKey {
			t.Errorf("%s: the node got the idempotency key %q, want %q", q.Method, key, q.IdempotencyKey)
		}
	}
}
