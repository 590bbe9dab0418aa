package route_test

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
)

// countingNodes is a transport that counts the calls of each host, and refuses those that are down.
type countingNodes struct {
	mu     sync.Mutex
	down   []string
	served map[string]int
}

func (n *countingNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.down, r.URL.Host) {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	if r.URL.Path != "/readyz" {
		n.served[r.URL.Host]++
	}
	return newNodeRecorder().Result(), nil
}

func TestCallsSpreadOverTheNodesThatAreUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &countingNodes{}
		o := client.Options{HTTP: &http.Client{Transport: nodes}}
		var hosts []string
		for i := range 6 {
			hosts = append(hosts, fmt.Sprint("n", i))
			o.Endpoints = append(o.Endpoints, "http://"+hosts[i])
		}
		c, err := client.New(o)
		assert.OK(t, err)
		defer c.Close()
		// count makes 60 calls in six seconds, and returns the numbers that the nodes have served.
		count := func(down []string) []int {
			synctest.Wait()
			nodes.down, nodes.served = down, map[string]int{}
			for range 60 {
				_, err := c.Get(t.Context(), "ks", "k", client.CallOptions{})
				assert.OK(t, err)
				time.Sleep(100 * time.Millisecond)
			}
			return slices.Collect(maps.Values(nodes.served))
		}
		// A zone fails, then each node restarts, and then all are up.
		for _, down := range slices.Concat([][]string{hosts[:3]}, slices.Collect(slices.Chunk(hosts, 1)), [][]string{nil}) {
			count(down)
			up := len(hosts) - len(down)
			if got := count(down); !slices.Equal(got, slices.Repeat([]int{60 / up}, up)) {
				t.Errorf("while %v are down, the others get %v calls", down, got)
			}
		}
	})
}
