package watch

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
)

// BenchmarkWatchMemory measures the live heap and the stacks that a watch takes on its node, and on another one.
// No two watches share a key.
func BenchmarkWatchMemory(b *testing.B) {
	const watches = 300
	for _, shape := range []struct{ keys, keyBytes, keyspaces int }{{0, 0, 1}, {1000, 10, 1}, {100, 100, 1}, {10, 1000, 1}, {0, 0, watches}} {
		b.Run(fmt.Sprintf("keys=%d/bytes=%d/keyspaces=%d", shape.keys, shape.keyBytes, shape.keyspaces), func(b *testing.B) {
			c := newCluster(b, 3, nil)
			for i := range shape.keyspaces {
				c.YAML += fmt.Sprintf("  - {name: t%d}\n", i)
			}
			c.WriteFile()
			profilers := map[string]string{}
			for _, id := range []string{"n1", "n2", "n3"} {
				profilers[id] = ports.Free(b, 1)[0]
				assert.OK(b, c.Node(id).Start("--pprof", profilers[id]))
			}
			c.WaitReady()
			liveBytes := func(id string) float64 {
				for range 2 { // the second collection empties the pools
					resp, err := http.Get("http://" + profilers[id] + "/debug/pprof/heap?gc=1")
					assert.OK(b, err)
					_, err = io.Copy(io.Discard, resp.Body)
					assert.OK(b, err)
					assert.OK(b, resp.Body.Close())
				}
				return c.Metric(id, "go_memstats_heap_alloc_bytes") + c.Metric(id, "go_memstats_stack_inuse_bytes")
			}
			c.openRaw(b, "n1", "latest", nil).keysUntil("ready", "")
			own, other := liveBytes("n1"), liveBytes("n2")
			for i := range watches {
				query := url.Values{}
				for k := range shape.keys {
					query.Add("key", fmt.Sprintf("%0*d", shape.keyBytes, i*shape.keys+k))
				}
				c.openRaw(b, "n1", fmt.Sprint("t", i%shape.keyspaces), query).keysUntil("ready", "")
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric((liveBytes("n1")-own)/watches, "B/watch")
			b.ReportMetric((liveBytes("n2")-other)/watches, "B/watch-on-another-node")
		})
	}
}
