package growth

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/sampledata"
	"dynamo/tests/testcluster"
)

var (
	keysFlag     = flag.String("growth.keys", "", "comma-separated ascending key `counts` to compare, such as 500000,5000000")
	keysNodes    = flag.Int("growth.keys.nodes", 1, "cluster size; up to 3, every node stores every key")
	keysRequests = flag.Int("growth.keys.requests", 150_000, "number of GETs, and of PUTs, at each size")
	keysBinary   = flag.String("growth.keys.binary", "", "comma-separated absolute `paths` of the binaries to compare (default: build this tree)")
)

// sizedCluster is a cluster with a given number of keys. It has one row in the table.
type sizedCluster struct {
	*testcluster.Cluster
	keys   int
	values [][]byte
	cells  []string
}

// TestKeys loads JSON values of 1 KiB into one cluster for each size and binary, and prints their costs.
func TestKeys(t *testing.T) {
	if *keysFlag == "" {
		t.Skip("run with make bench SCOPE=keys")
	}
	sizes := []int{0}
	for size := range strings.SplitSeq(*keysFlag, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n <= slices.Max(sizes) || *keysNodes < 1 || *keysRequests < 1 {
			t.Fatal("-growth.keys must list ascending numbers, and all counts must be positive")
		}
		sizes = append(sizes, n)
	}
	binaries := *keysBinary
	if binaries == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binaries = builder.Binary(t)
	}
	// Without a limit, the machine's memory would decide how many keys are cached.
	t.Setenv("GOMEMLIMIT", cmp.Or(os.Getenv("GOMEMLIMIT"), "512MiB"))

	values := sampledata.Orders(1024)
	var clusters []*sizedCluster
	for _, keys := range sizes[1:] {
		for binary := range strings.SplitSeq(binaries, ",") {
			c := &sizedCluster{Cluster: startWithLWW(t, binary), keys: keys, values: values}
			c.cells = []string{filepath.Base(binary), withCommas(int64(keys))}
			c.addCells(t, c.load(t))
			clusters = append(clusters, c)
		}
	}
	// The GETs come first, so that they pay for no compaction.
	compareRequests(t, clusters, http.MethodGet)
	compareRequests(t, clusters, http.MethodPut)
	for _, c := range clusters {
		c.addCells(t, scrapeTime(t, c.Cluster), fmt.Sprintf("%d MiB", peakMemoryMiB(t, c.Cluster)), restartTime(t, c.Cluster, c.keys))
		c.Close() // its check after the crash would slow down the next cluster's restart
	}

	fmt.Println("| binary | keys | load: keys/s, CPU per key | GET: p99, CPU | PUT: p99, CPU | `/metrics` | peak memory | first read after `kill -9` |")
	fmt.Println(strings.Repeat("| --- ", 8) + "|")
	for _, c := range clusters {
		fmt.Println(c.row())
	}
}

// startWithLWW starts a cluster in which a PUT without a context overwrites the value instead of adding a sibling.
func startWithLWW(t *testing.T, binary string) *testcluster.Cluster {
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, *keysNodes)})
	c.Start()
	c.WaitReady()
	lww := client.Request{Method: http.MethodPut, Path: "/v1/keyspaces/default", Body: []byte(`{"conflict":"lww"}`)}
	assert.OK(t, c.Client().JSON(t.Context(), lww, nil))
	return c
}

func (c *sizedCluster) row() string { return "| " + strings.Join(c.cells, " | ") + " |" }

// addCells also logs the row, so that an interrupted run leaves its results.
func (c *sizedCluster) addCells(t *testing.T, cells ...string) {
	c.cells = append(c.cells, cells...)
	t.Log(c.row())
}

func (c *sizedCluster) randomValue() []byte { return c.values[rand.IntN(len(c.values))] }

// load writes all keys, and waits for the compactions, whose CPU time it includes. It repeats batches that fail,
// as they may in a write stall.
func (c *sizedCluster) load(t *testing.T) string {
	const batchLines, writers = 1000, 4
	start, cpu, cl := time.Now(), clusterCPU(t, c.Cluster), c.Client()
	inParallel(t, writers, (c.keys+batchLines-1)/batchLines, func(batch int) error {
		first := batch * batchLines
		return testcluster.Poll(t.Context(), 2*time.Minute, func(context.Context) error {
			err := sendBatch(t.Context(), cl, "put", first, min(batchLines, c.keys-first), c.randomValue, http.StatusNoContent)
			if err != nil {
				t.Logf("batch at key %d: %v", first, err)
			}
			return err
		})
	})
	perSecond := float64(c.keys) / time.Since(start).Seconds()
	waitUntilIdle(t, c.Cluster)
	cpu = clusterCPU(t, c.Cluster) - cpu
	return fmt.Sprintf("%s, %d µs", withCommas(int64(perSecond)), cpu.Microseconds()/int64(c.keys))
}

// compareRequests measures one method on all clusters. They take short turns, so that a change in the machine's
// speed affects all alike, and none is idle for long enough to compact its whole database. The CPU time is counted
// from the first turn to the last, so it includes the compactions between a cluster's turns.
func compareRequests(t *testing.T, clusters []*sizedCluster, method string) {
	const requestsPerTurn = 2000
	takeTurns := func(requests int) [][]time.Duration {
		latencies := make([][]time.Duration, len(clusters))
		for left := requests; left > 0; left -= requestsPerTurn {
			for i, c := range clusters {
				latencies[i] = append(latencies[i], c.randomRequests(t, method, min(left, requestsPerTurn))...)
			}
		}
		return latencies
	}
	takeTurns(*keysRequests / 10) // warm-up
	var before []time.Duration
	for _, c := range clusters {
		before = append(before, clusterCPU(t, c.Cluster))
	}
	for i, latencies := range takeTurns(*keysRequests) {
		cpu := clusterCPU(t, clusters[i].Cluster) - before[i]
		slices.Sort(latencies)
		p99 := latencies[len(latencies)*99/100]
		clusters[i].addCells(t, fmt.Sprintf("%s, %d µs", milliseconds(p99), cpu.Microseconds()/int64(len(latencies))))
	}
}

// randomRequests sends requests for uniformly chosen keys from 64 clients, and returns their latencies.
func (c *sizedCluster) randomRequests(t *testing.T, method string, count int) []time.Duration {
	const clients = 64
	latencies, cl := make([]time.Duration, count), c.Client()
	inParallel(t, clients, count, func(i int) error {
		start := time.Now()
		err := sendSingle(t.Context(), cl, method, fmt.Sprint("k", rand.IntN(c.keys)), c.randomValue)
		latencies[i] = time.Since(start)
		return err
	})
	return latencies
}

// inParallel has several goroutines share the calls for 0 to count-1. An error ends the test.
func inParallel(t *testing.T, goroutines, count int, do func(i int) error) {
	var wg sync.WaitGroup
	for first := range goroutines {
		wg.Go(func() {
			for i := first; i < count && !t.Failed(); i += goroutines {
				if err := do(i); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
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
		return sendBatch(t.Context(), c.Client("n1"), "get", keys-1, 1, nil, http.StatusOK)
	})
	return fmt.Sprintf("%.1f s", time.Since(start).Seconds())
}
