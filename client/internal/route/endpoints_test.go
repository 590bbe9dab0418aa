package route_test

import (
	"net"
	"net/http"
	"strconv"
	"syscall"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
)

// hostRecorder is a transport that remembers the host of the last request, and refuses the host down.
type hostRecorder struct{ last, down string }

func (h *hostRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == h.down {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	h.last = r.URL.Host
	return newNodeRecorder().Result(), nil
}

func TestConditionalWritesOfAKeyGoToOneNode(t *testing.T) {
	var hosts hostRecorder
	connect := func(endpoints ...string) *client.Client {
		c, err := client.New(client.Options{Endpoints: endpoints, HTTP: &http.Client{Transport: &hosts}})
		assert.OK(t, err)
		return c
	}
	one, other := connect("http://n1", "http://n2", "http://n3"), connect("http://n3/", "http://n1", "http://n2")
	hostOf := func(_ client.Result, err error) string {
		assert.OK(t, err)
		return hosts.last
	}
	keysByHost := map[string]int{}
	for i := range 90 {
		ctx, key := t.Context(), strconv.Itoa(i)
		hosts.down = ""
		first := hostOf(one.Create(ctx, "ks", key, nil, client.CallOptions{}))
		keysByHost[first]++
		swap := hostOf(one.CompareAndSet(ctx, "ks", key, `"e"`, nil, client.CallOptions{}))
		deletion := hostOf(other.DeleteWithResult(ctx, "ks", key, client.CallOptions{IfMatch: `"e"`}))
		if swap != first || deletion != first {
			t.Errorf("the writes of key %s went to %s, %s and %s", key, first, swap, deletion)
		}

		hosts.down = first
		second := hostOf(one.Create(ctx, "ks", key, nil, client.CallOptions{}))
		if got := hostOf(other.Create(ctx, "ks", key, nil, client.CallOptions{})); got != second {
			t.Errorf("without %s, the writes of key %s went to %s and %s", first, key, second, got)
		}
	}
	if min(keysByHost["n1"], keysByHost["n2"], keysByHost["n3"]) < 15 {
		t.Errorf("the keys are not spread over the nodes: %v", keysByHost)
	}
}
