package growth

import (
	"crypto/rand"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var storedReceipts = flag.Int("growth.receipts", 0, "`number` of receipts to store before the measurement, such as 5000000")

const receiptKeyspace = "orders"

// TestReceipts compares the CPU time of writes with idempotency keys on a node that has many receipts, and on a
// new one. It does so again after a kill -9, and reports the one-time cost of that start separately.
func TestReceipts(t *testing.T) {
	if *storedReceipts <= 0 {
		t.Skip("run with make bench SCOPE=receipts")
	}
	var builder testcluster.Builder
	defer builder.Remove()
	binary := builder.Binary(t)

	full := startKeyedWriter(t, binary)
	const oldKey = "before the load"
	assert.OK(t, full.put(0, []byte("v"), oldKey))
	full.putInBatches(*storedReceipts, []byte("v"))

	var table strings.Builder
	fmt.Fprintf(&table, "| CPU time with %d receipts, and compared with a new node | PUT | key in a batch |\n| --- | --- | --- |\n", *storedReceipts)
	fmt.Fprintf(&table, "| running | %s |\n", full.compareWithNew(binary))
	full.cluster.Node("n1").Kill()
	full.cluster.Start()
	full.cluster.WaitReady()
	waitForLoadBelow(t, full.cluster, 0.05) // the node builds the filters of its receipts
	startCPU := clusterCPU(t, full.cluster)
	fmt.Fprintf(&table, "| after a restart | %s |\n", full.compareWithNew(binary))
	fmt.Print(table.String())
	fmt.Printf("The restart took %.1f s of CPU time, including the work in the background.\n", startCPU.Seconds())

	retry := client.BatchItem{Op: client.BatchPut, Key: "0", Value: []byte("v"), IdempotencyKey: oldKey}
	results, err := full.client.Batch(t.Context(), receiptKeyspace, []client.BatchItem{retry}, client.BatchOptions{})
	assert.OK(t, err)
	if !results[0].Replayed {
		t.Error("the oldest receipt is gone; the disk may be too small for all of them")
	}
}

// keyedWriter sends writes with idempotency keys to a cluster of one node.
type keyedWriter struct {
	t       *testing.T
	cluster *testcluster.Cluster
	client  *client.Client
}

func startKeyedWriter(t *testing.T, binary string) keyedWriter {
	yaml := fmt.Sprintf("keyspaces:\n  - {name: %s, conflict: lww}\n", receiptKeyspace)
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 1), YAML: yaml})
	c.Start()
	c.WaitReady()
	return keyedWriter{t: t, cluster: c, client: c.Client()}
}

// compareWithNew returns the cells of a table row. The nodes take turns, because the speed of a shared machine
// varies. The figures include background work, and span several compactions.
func (w keyedWriter) compareWithNew(binary string) string {
	const turns, putsPerTurn, batchedPerTurn = 20, 5000, 20_000
	fresh := startKeyedWriter(w.t, binary)
	defer fresh.cluster.Node("n1").Kill()
	value := randomKiB()
	measure := func(perTurn int, load func(keyedWriter, int, []byte)) string {
		start, freshStart := clusterCPU(w.t, w.cluster), clusterCPU(w.t, fresh.cluster)
		for range turns {
			load(w, perTurn, value)
			load(fresh, perTurn, value)
		}
		used, freshUsed := clusterCPU(w.t, w.cluster)-start, clusterCPU(w.t, fresh.cluster)-freshStart
		perWrite := used / time.Duration(turns*perTurn)
		return fmt.Sprintf("%d µs, %.2f", perWrite.Microseconds(), float64(used)/float64(freshUsed))
	}
	return measure(putsPerTurn, keyedWriter.putSingly) + " | " + measure(batchedPerTurn, keyedWriter.putInBatches)
}

// keyOfWrite repeats a few keys, so that only the receipts make the database grow.
func keyOfWrite(n int) string { return strconv.Itoa(n % 5000) }

func (w keyedWriter) put(n int, value []byte, idempotencyKey string) error {
	_, err := w.client.Put(w.t.Context(), receiptKeyspace, keyOfWrite(n), value, client.CallOptions{IdempotencyKey: idempotencyKey})
	return err
}

func (w keyedWriter) putSingly(count int, value []byte) {
	const clients = 64
	inParallel(w.t, clients, count, func(n int) error { return w.put(n, value, rand.Text()) })
}

// putInBatches relies on the client to add the idempotency keys.
func (w keyedWriter) putInBatches(count int, value []byte) {
	const itemsPerCall = 10_000
	for first := 0; first < count; first += itemsPerCall {
		items := make([]client.BatchItem, min(itemsPerCall, count-first))
		for i := range items {
			items[i] = client.BatchItem{Op: client.BatchPut, Key: keyOfWrite(first + i), Value: value}
		}
		_, err := w.client.Batch(w.t.Context(), receiptKeyspace, items, client.BatchOptions{})
		assert.OK(w.t, err)
	}
}
