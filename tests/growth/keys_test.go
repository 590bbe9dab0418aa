package growth

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	keysFlag     = flag.String("growth.keys", "", "comma-separated ascending key `counts` to compare, such as 500000,5000000")
	keysNodes    = flag.Int("growth.keys.nodes", 1, "cluster size; up to 3, every node stores every key")
	keysRequests = flag.Int("growth.keys.requests", 50_000, "number of GETs, and of PUTs, at each size")
	keysBinary   = flag.String("growth.keys.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

// TestKeys loads values of 1 KiB into one cluster, and prints its costs at several sizes.
func TestKeys(t *testing.T) {
	if *keysFlag == "" {
		t.Skip("run with make growth-keys")
	}
	sizes := []int{0}
	for size := range strings.SplitSeq(*keysFlag, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n <= slices.Max(sizes) || *keysNodes < 1 || *keysRequests < 1 {
			t.Fatal("-growth.keys must list ascending numbers, and all counts must be positive")
		}
		sizes = append(sizes, n)
	}
	binary := *keysBinary
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, *keysNodes)})
	c.Start()
	c.WaitReady()
	// With lww, a PUT without a context overwrites the value instead of adding a sibling.
	lww := client.Request{Method: http.MethodPut, Path: "/v1/keyspaces/default", Body: []byte(`{"conflict":"lww"}`)}
	assert.OK(t, c.Client().JSON(t.Context(), lww, nil))

	var table strings.Builder
	table.WriteString("| keys | load: keys/s, CPU per key | GET: p99, CPU | PUT: p99, CPU | `/metrics` | peak memory | first read after `kill -9` |\n" +
		strings.Repeat("| --- ", 7) + "|\n")
	for i, keys := range sizes[1:] {
		row := fmt.Sprintf("| %d | %s | %s | %s | %s | %d MiB | %s |\n", keys, loadKeys(t, c, sizes[i], keys),
			randomRequests(t, c, http.MethodGet, keys), randomRequests(t, c, http.MethodPut, keys),
			scrapeTime(t, c), peakMemoryMiB(t, c), restartTime(t, c, keys))
		t.Log(row)
		table.WriteString(row)
	}
	fmt.Print(table.String())
}

// loadKeys writes the keys in [from, to). It repeats batches that fail, as they may in a write stall.
func loadKeys(t *testing.T, c *testcluster.Cluster, from, to int) string {
	const batchLines = 1000
	start, cpu := time.Now(), clusterCPU(t, c)
	for first := from; first < to; first += batchLines {
		testcluster.Eventually(t, "load a batch", func() error {
			err := sendBatch(t.Context(), c.Client(), "put", first, min(batchLines, to-first), http.StatusNoContent)
			if err != nil {
				t.Logf("batch at key %d: %v", first, err)
			}
			return err
		})
	}
	return fmt.Sprintf("%.0f, %d µs", float64(to-from)/time.Since(start).Seconds(), (clusterCPU(t, c)-cpu).Microseconds()/int64(to-from))
}

// randomRequests sends requests for uniformly chosen keys from 64 clients.
func randomRequests(t *testing.T, c *testcluster.Cluster, method string, keys int) string {
	const clients = 64
	latencies, cpu, cl := make([]time.Duration, *keysRequests), clusterCPU(t, c), c.Client()
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for i := first; i < len(latencies) && !t.Failed(); i += clients {
				req := client.Request{Method: method, Path: fmt.Sprint("/v1/kv/default/k", rand.IntN(keys))}
				if method == http.MethodPut {
					req.Body = randomKiB()
				}
				start := time.Now()
				if resp, err := cl.Do(t.Context(), req); err != nil || resp.Status >= 300 {
					t.Errorf("%s %s: %v, %v", method, req.Path, resp, err)
				}
				latencies[i] = time.Since(start)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	slices.Sort(latencies)
	return fmt.Sprintf("%s, %d µs", milliseconds(latencies[len(latencies)*99/100]), (clusterCPU(t, c)-cpu).Microseconds()/int64(len(latencies)))
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.1f ms", 1000*d.Seconds()) }

func scrapeTime(t *testing.T, c *testcluster.Cluster) string {
	start := time.Now()
	if _, err := c.Client("n1").Do(t.Context(), client.Request{Method: http.MethodGet, Path: "/metrics"}); err != nil {
		t.Fatal(err)
	}
	return milliseconds(time.Since(start))
}

// peakMemoryMiB returns the highest resident memory of any node since its start. It needs Linux.
func peakMemoryMiB(t *testing.T, c *testcluster.Cluster) (peak int) {
	for _, n := range c.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
		assert.OK(t, err)
		var kib int
		_, field, _ := strings.Cut(string(status), "VmHWM:")
		if _, err := fmt.Sscan(field, &kib); err != nil {
			t.Fatal(err)
		}
		peak = max(peak, kib>>10)
	}
	return peak
}

// restartTime kills a node, and measures the time until it returns the last key that was loaded.
func restartTime(t *testing.T, c *testcluster.Cluster, keys int) string {
	c.Node("n1").Kill()
	start := time.Now()
	c.Start("n1")
	c.WaitReady("n1")
	testcluster.Eventually(t, "read after the restart", func() error {
		return sendBatch(t.Context(), c.Client("n1"), "get", keys-1, 1, http.StatusOK)
	})
	return fmt.Sprintf("%.1f s", time.Since(start).Seconds())
}
