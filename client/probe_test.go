package client

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/memnet"
)

func TestEndpointReturnsIfProxiesDoNotRouteProbes(t *testing.T) {
	for _, status := range []int{401, 404, 500, 502, 503, 504} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			var c *Client
			c = memoryClient(t, 3, func(w http.ResponseWriter, r *http.Request) {
				isProbe := r.URL.Path == "/readyz"
				if isProbe {
					w.Header().Del(HeaderNode)
					w.WriteHeader(status)
				} else if "http://"+r.Host == c.opts.Endpoints[0] && requests.Add(1) == 1 {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			})
			for range 30 {
				assert.OK(t, callByName(t.Context(), c, "get"))
				time.Sleep(time.Second)
			}
			if n := requests.Load(); n < 8 {
				t.Errorf("probes get %d: the endpoint got %d of 30 requests", status, n)
			}
		})
	}
}

func TestCallsWithoutAConnectionShareProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		var probes atomic.Int64
		dial := func(ctx context.Context, kind, address string) (net.Conn, error) {
			if !sleep(t.Context(), time.Second) {
				return nil, io.EOF
			}
			return network.DialContext(ctx, kind, address)
		}
		o := Options{HTTP: &http.Client{Transport: &http.Transport{DialContext: dial}}}
		for range 3 {
			o.Endpoints = append(o.Endpoints, network.Serve(t, asNode(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/readyz" {
					probes.Add(1)
				} else {
					time.Sleep(time.Second)
				}
			})))
		}
		c, err := New(o)
		assert.OK(t, err)
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() { assert.OK(t, callByName(t.Context(), c, "put")) })
		}
		calls.Wait()
		if n := probes.Load(); n > 3 {
			t.Errorf("%d probes for 100 calls", n)
		}
	})
}
