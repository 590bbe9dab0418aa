package growth

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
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
	nodesFlag   = flag.String("growth.nodes", "", "comma-separated cluster `sizes` to compare, such as 3,30")
	nodesKeys   = flag.Int("growth.nodes.keys", 50_000, "number of keys in the batches; a fifth as many are single requests")
	nodesBinary = flag.String("growth.nodes.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

// TestNodes prints the server CPU time per key on clusters of several sizes, all on this machine.
func TestNodes(t *testing.T) {
	if *nodesFlag == "" {
		t.Skip("run with make growth-nodes")
	}
	binary := *nodesBinary
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}
	var table strings.Builder
	table.WriteString("| nodes | idle node, per second | batch put | batch get | batch delete | PUT | GET | routed PUT | routed GET |\n")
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
			return sendBatch(t.Context(), via(i), "get", 0, 10*nodes, http.StatusNotFound)
		})
	}
	row := fmt.Sprintf("| %d | %.0f ms |", nodes, 1000*idleLoad(t, c))
	measure := func(units int, load func()) {
		before := clusterCPU(t, c)
		load()
		row += fmt.Sprintf(" %s µs |", withCommas((clusterCPU(t, c)-before).Microseconds()/int64(units)))
		t.Log(row)
	}
	batches := *nodesKeys / batchLines
	for _, op := range []string{"put", "get", "delete"} {
		want := http.StatusNoContent
		if op == "get" {
			want = http.StatusOK
		}
		measure(batches*batchLines, func() {
			for i := range batches {
				assert.OK(t, sendBatch(t.Context(), via(i), op, i*batchLines, batchLines, want))
			}
		})
	}
	singles := *nodesKeys / 5
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		measure(singles, func() { sendSingles(t, via, method, "single", singles) })
	}
	routing := routingClient(t, c)
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		measure(singles, func() { sendSingles(t, func(int) *client.Client { return routing }, method, "routed", singles) })
	}
	return row + "\n"
}

// sendSingles sends one request for each of count keys, from 64 concurrent clients.
func sendSingles(t *testing.T, via func(int) *client.Client, method, prefix string, count int) {
	const clients = 64
	var wg sync.WaitGroup
	defer wg.Wait()
	for first := range clients {
		cl := via(first)
		wg.Go(func() {
			for i := first; i < count && !t.Failed(); i += clients {
				req := client.Request{Method: method, Path: fmt.Sprint("/v1/kv/default/", prefix, i)}
				if method == http.MethodPut {
					req.Body = randomKiB()
				}
				if resp, err := cl.Do(t.Context(), req); err != nil || resp.Status >= 300 {
					t.Errorf("%s %s: %v, %v", method, req.Path, resp, err)
				}
			}
		})
	}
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

// idleLoad returns the share of a core that a node uses without requests.
func idleLoad(t *testing.T, c *testcluster.Cluster) float64 {
	var perNode time.Duration
	start, before := time.Now(), clusterCPU(t, c)
	testcluster.Eventually(t, "measure the idle load", func() error {
		perNode = (clusterCPU(t, c) - before) / time.Duration(len(c.Nodes))
		if perNode < 50*time.Millisecond && time.Since(start) < 10*time.Second {
			return errors.New("too few clock ticks")
		}
		return nil
	})
	return perNode.Seconds() / time.Since(start).Seconds()
}

func randomKiB() []byte {
	b := make([]byte, 1024)
	rand.Read(b)
	return b
}

// sendBatch applies op to count consecutive keys, and checks the status of every line.
func sendBatch(ctx context.Context, c *client.Client, op string, first, count, want int) error {
	var body []byte
	for i := range count {
		body = fmt.Appendf(body, `{"op":%q,"key":"k%d"`, op, first+i)
		if op == "put" {
			body = fmt.Appendf(body, `,"value_base64":"%s"`, base64.StdEncoding.EncodeToString(randomKiB()))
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
