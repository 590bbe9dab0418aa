package measure

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// The test is node 0, and calls a server that is node 1.
func TestRelaysCutOffOnlyTheIsolatedNode(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	p, err := parsePorts("10000-32000", os.Getpid())
	assert.OK(t, err)
	c := cluster{ports: p, relays: newRelays()}
	defer c.stop()
	c.relays.pids[0].Store(int64(os.Getpid()))
	address, err := c.advertise(1, server.Listener.Addr().String())
	assert.OK(t, err)
	url := "http://" + address

	for _, node := range []int{0, 1} {
		heal := c.relays.isolate(node)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if _, err := getPage(ctx, url); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with node %d isolated: got %v, want a timeout", node, err)
		}
		cancel()
		heal()
		assert.OK(t, c.awaitPage(t.Context(), time.Minute, url))
	}
	heal := c.relays.isolate(2)
	defer heal()
	assert.OK(t, c.awaitPage(t.Context(), time.Minute, url))
}
