package growth

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	nodesFlag     = flag.String("growth.nodes", "", "comma-separated cluster `sizes` to compare, such as 3,30")
	nodesKeys     = flag.Int("growth.nodes.keys", 50_000, "number of keys in the batches")
	nodesRate     = flag.Int("growth.nodes.rate", 10, "single requests a second for each node")
	nodesDuration = flag.Duration("growth.nodes.duration", 30*time.Second, "length of the idle period, and of each load of single requests")
	nodesBinary   = flag.String("growth.nodes.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

// TestNodes prints the server CPU time per key on clusters of several sizes, all on this machine.
// It subtracts the idle work, and gives each node the same rate of single requests at every size. At full speed,
// a node of a small cluster would get more of them, and share each sync and system call among more.
func TestNodes(t *testing.T) {
	if *nodesFlag == "" {
		t.Skip("run with make bench SCOPE=nodes")
	}
	if *nodesRate < 1 || *nodesDuration < time.Second {
		t.Fatal("-growth.nodes.rate must be positive, and -growth.nodes.duration must be at least 1s")
	}
	binary := *nodesBinary
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}
	var table strings.Builder
	table.WriteString("| nodes | idle node, per second | PUT | GET | routed PUT | routed GET | batch put | batch get | batch delete |\n")
	table.WriteString(strings.Repeat("| --- ", 9) + "|\n")
	for size := range strings.SplitSeq(*nodesFlag, ",") {
		nodes, err := strconv.Atoi(size)
		if err != nil || nodes < 1 || *nodesKeys < 1000 {
			t.Fatal("-growth.nodes must list positive numbers, and -growth.nodes.keys must be at least 1000")
		}
		t.Run(size, func(t *testing.T) { table.WriteString(measureCluster(t, binary, nodes)) })
	}
	fmt.Print(table.String())
}

// measureCluster returns one row of the table.
func measureCluster(t *testing.T, binary string, nodes int) string {
	const batchLines = 1000
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, nodes), Partitions: 256})
	c.Start()
	c.WaitReady()
	via := func(i int) *client.Client { return c.Client(c.Nodes[i%nodes].ID) }
	// Open the connections between all nodes, and wait until their new disks count for reads.
	for i := range nodes {
		testcluster.Eventually(t, "warm up", func() error {
			return sendBatch(t.Context(), via(i), "get", 0, 10*nodes, nil, http.StatusNotFound)
		})
	}
	routing := routingClient(t, c)
	waitUntilIdle(t, c)
	idleCores := coresPerNode(t, c, *nodesDuration)
	row := fmt.Sprintf("| %d | %.0f ms |", nodes, 1000*idleCores)
	measure := func(units int, load func()) {
		start, before := time.Now(), clusterCPU(t, c)
		load()
		waitUntilIdle(t, c) // or the next load would pay for this one's background work
		idle := time.Duration(idleCores * float64(nodes) * float64(time.Since(start)))
		cpu := clusterCPU(t, c) - before - idle
		row += fmt.Sprintf(" %s µs |", withCommas(cpu.Microseconds()/int64(units)))
		t.Log(row)
	}
	// Single requests come first, while the nodes are as empty as in the idle period.
	interval := time.Second / time.Duration(*nodesRate*nodes)
	singles := int(*nodesDuration / interval)
	measureSingles := func(prefix string, via func(int) *client.Client) {
		for _, method := range []string{http.MethodPut, http.MethodGet} {
			measure(singles, func() {
				atFixedRate(t, interval, singles, func(i int) error {
					return sendSingle(t.Context(), via(i), method, fmt.Sprint(prefix, i), randomKiB)
				})
			})
		}
	}
	measureSingles("single", via)
	measureSingles("routed", func(int) *client.Client { return routing })
	batches := *nodesKeys / batchLines
	for _, op := range []string{"put", "get", "delete"} {
		want := http.StatusNoContent
		if op == "get" {
			want = http.StatusOK
		}
		measure(batches*batchLines, func() {
			for i := range batches {
				assert.OK(t, sendBatch(t.Context(), via(i), op, i*batchLines, batchLines, randomKiB, want))
			}
		})
	}
	return row + "\n"
}

// atFixedRate starts one call in each interval, even while earlier ones are running, and waits for all.
func atFixedRate(t *testing.T, interval time.Duration, count int, do func(i int) error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	start := time.Now()
	for i := 0; i < count && !t.Failed(); i++ {
		due := start.Add(time.Duration(i) * interval)
		<-time.After(time.Until(due))
		wg.Go(func() {
			if err := do(i); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFixedRateDoesNotWaitForAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		atFixedRate(t, time.Second, 5, func(int) error {
			time.Sleep(time.Minute)
			return nil
		})
		if got, want := time.Since(start), 4*time.Second+time.Minute; got != want {
			t.Errorf("five calls took %s, want %s", got, want)
		}
	})
}

// sendSingle sends a GET, or a PUT of a new value.
func sendSingle(ctx context.Context, c *client.Client, method, key string, newValue func() []byte) error {
	req := client.Request{Method: method, Path: "/v1/kv/default/" + key}
	if method == http.MethodPut {
		req.Body = newValue()
	}
	resp, err := c.Do(ctx, req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, key, err)
	}
	if resp.Status >= 300 {
		return fmt.Errorf("%s %s: status %d", method, key, resp.Status)
	}
	return nil
}

// routingClient returns a client that routes by key, once it has found every node through the first.
func routingClient(t *testing.T, c *testcluster.Cluster) *client.Client {
	cl, err := client.New(client.Options{Endpoints: []string{c.Nodes[0].URL()}, RouteByKey: true, FailFast: true})
	assert.OK(t, err)
	t.Cleanup(cl.Close)
	testcluster.Eventually(t, "route to all nodes", func() error {
		used := map[string]bool{}
		for i := range 20 * len(c.Nodes) {
			v, err := cl.Get(t.Context(), "default", fmt.Sprint("absent", i), client.CallOptions{})
			if err != nil {
				return err
			}
			used[v.Node] = true
		}
		if len(used) < len(c.Nodes) {
			return fmt.Errorf("only %d nodes get requests", len(used))
		}
		return nil
	})
	return cl
}

// withCommas formats a number as the docs do: 1,754.
func withCommas(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

// coresPerNode returns the share of a core that a node uses during the next period.
func coresPerNode(t *testing.T, c *testcluster.Cluster, period time.Duration) float64 {
	start, before := time.Now(), clusterCPU(t, c)
	<-time.After(period)
	return (clusterCPU(t, c) - before).Seconds() / time.Since(start).Seconds() / float64(len(c.Nodes))
}

// waitUntilIdle waits until the nodes have finished their compactions and other background work.
func waitUntilIdle(t *testing.T, c *testcluster.Cluster) {
	// Many nodes on few cores cannot reach a fixed share each, even if all are busy.
	fairShare := float64(runtime.NumCPU()) / float64(len(c.Nodes))
	waitForLoadBelow(t, c, min(0.1, 0.75*fairShare))
}

// waitForLoadBelow waits until a node uses at most that share of a core.
func waitForLoadBelow(t *testing.T, c *testcluster.Cluster, maxIdleCores float64) {
	assert.OK(t, testcluster.Poll(t.Context(), 10*time.Minute, func(context.Context) error {
		if cores := coresPerNode(t, c, 2*time.Second); cores > maxIdleCores {
			return fmt.Errorf("each node still uses %.2f cores", cores)
		}
		return nil
	}))
}

func randomKiB() []byte {
	b := make([]byte, 1024)
	rand.Read(b)
	return b
}

// sendBatch applies op to count consecutive keys, and checks the status of every line. Only a put calls newValue.
func sendBatch(ctx context.Context, c *client.Client, op string, first, count int, newValue func() []byte, want int) error {
	var body []byte
	for i := range count {
		body = fmt.Appendf(body, `{"op":%q,"key":"k%d"`, op, first+i)
		if op == "put" {
			body = fmt.Appendf(body, `,"value_base64":"%s"`, base64.StdEncoding.EncodeToString(newValue()))
		}
		body = append(body, "}\n"...)
	}
	header := http.Header{"Content-Type": {"application/x-ndjson"}}
	resp, err := c.Do(ctx, client.Request{Method: http.MethodPost, Path: "/v1/kv/default", Header: header, Body: body})
	if err != nil {
		return err
	}
	if n := bytes.Count(resp.Body, fmt.Appendf(nil, `"status":%d`, want)); n != count {
		return fmt.Errorf("%s: %d of %d lines have status %d", op, n, count, want)
	}
	return nil
}

// clusterCPU returns the user and system time of all nodes. It needs Linux.
func clusterCPU(t *testing.T, c *testcluster.Cluster) (sum time.Duration) {
	t.Helper()
	const tick = 10 * time.Millisecond
	for _, n := range c.Nodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Pid()))
		assert.OK(t, err)
		// utime and stime are the 12th and 13th fields after the process name.
		for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))[11:13] {
			ticks, err := strconv.Atoi(field)
			assert.OK(t, err)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
