package growth

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	editedBytes = flag.Int("growth.edits", 0, "`size` of the value to edit, such as 262144")
	editsBinary = flag.String("growth.edits.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

// TestEdits prints the bytes that three nodes send and store when a client inserts a word into a large value.
func TestEdits(t *testing.T) {
	const (
		// warmUpEdits fill the record's past, so that each later edit moves a version to the version log.
		warmUpEdits = 40
		edits       = 50
	)
	if *editedBytes <= 0 {
		t.Skip("run with make bench SCOPE=edits")
	}
	binary := *editsBinary
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}

	var table strings.Builder
	fmt.Fprintf(&table, "| bytes per edit of a value of %d bytes | between nodes | journals | written to the disks | version logs | to a watcher | between nodes, with a watcher |\n", *editedBytes)
	table.WriteString(strings.Repeat("| --- ", 7) + "|\n")
	for _, keyspace := range []struct{ name, options string }{
		{"plain", "conflict: siblings"},
		{"ancestors", `conflict: resolver, resolver: "builtin:lww", ancestors: true`},
	} {
		t.Run(keyspace.name, func(t *testing.T) {
			yaml := fmt.Sprintf("keyspaces:\n  - {name: %s, %s}\n", editedKeyspace, keyspace.options)
			c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3), YAML: yaml})
			c.Start()
			c.WaitReady()
			e := &editor{t: t, cluster: c, client: c.Client(), rnd: rand.New(rand.NewPCG(1, 2))}
			e.edit(warmUpEdits)
			alone := e.meanCost(edits)
			e.startWatch()
			e.edit(1) // a watcher gets the first value whole
			watched := e.meanCost(edits)
			fmt.Fprintf(&table, "| %s | %.0f | %.0f | %.0f | %.0f | %.0f | %.0f |\n", keyspace.name,
				alone.betweenNodes, alone.journals, alone.disks, alone.versionLogs, watched.watcher, watched.betweenNodes)
		})
	}
	fmt.Print(table.String())
}

const (
	editedKeyspace = "documents"
	editedKey      = "text"
)

// editor changes one value, and watches it.
type editor struct {
	t       *testing.T
	cluster *testcluster.Cluster
	client  *client.Client
	rnd     *rand.Rand
	// nextEvent waits for an event of the watch, whose response is counted in watchedBytes. It is nil
	// before startWatch.
	nextEvent    func() (client.Event, error, bool)
	watchedBytes atomic.Int64
}

func (e *editor) startWatch() {
	t := e.t
	watcher, err := client.New(client.Options{
		Endpoints: []string{e.cluster.Node("n1").URL()},
		HTTP:      &http.Client{Transport: countingTransport{&e.watchedBytes}},
	})
	assert.OK(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	next, stop := iter.Pull2(watcher.Watch(ctx, editedKeyspace, client.WatchOptions{Values: true}))
	t.Cleanup(cancel)
	t.Cleanup(stop)
	e.nextEvent = next
	e.await(func(event client.Event) bool { return event.Type == client.EventReady })
}

// meanCost makes some edits, and returns their average cost.
func (e *editor) meanCost(edits int) editCost {
	const checkpointSeries = "dynamo_store_checkpoints_total"
	checkpoints := e.cluster.TotalMetric(checkpointSeries)
	before := e.totals()
	e.edit(edits)
	after := e.totals()
	if e.nextEvent == nil && e.cluster.TotalMetric(checkpointSeries) != checkpoints {
		e.t.Fatal("a checkpoint has shortened the journal; choose a smaller value")
	}
	n := float64(edits)
	return editCost{
		betweenNodes: (after.betweenNodes - before.betweenNodes) / n,
		journals:     (after.journals - before.journals) / n,
		disks:        (after.disks - before.disks) / n,
		versionLogs:  (after.versionLogs - before.versionLogs) / n,
		watcher:      (after.watcher - before.watcher) / n,
	}
}

// edit inserts words at random places. It waits for each event, because a watch may skip values otherwise.
func (e *editor) edit(times int) {
	for range times {
		var value []byte
		insertWord := func(current client.Value) ([]byte, error) {
			text := current.Bytes
			if !current.Found {
				text = e.randomLetters(*editedBytes)
			}
			at := e.rnd.IntN(len(text))
			value = slices.Concat(text[:at], e.randomLetters(8), text[at:])
			return value, nil
		}
		// With W=all, no replica's work is left for after the measurement.
		_, err := e.client.UpdateWithOptions(e.t.Context(), editedKeyspace, editedKey, insertWord, client.UpdateOptions{W: "all"})
		assert.OK(e.t, err)
		if e.nextEvent != nil {
			e.await(func(event client.Event) bool { return bytes.Equal(event.Value.Bytes, value) })
		}
	}
}

func (e *editor) randomLetters(n int) []byte {
	letters := make([]byte, n)
	for i := range letters {
		letters[i] = byte('a' + e.rnd.IntN(26))
	}
	return letters
}

func (e *editor) await(wanted func(client.Event) bool) {
	for {
		event, err, ok := e.nextEvent()
		if !ok || err != nil {
			e.t.Fatalf("the watch has ended: %v", err)
		}
		if wanted(event) {
			return
		}
	}
}

// editCost is in bytes, summed over all nodes.
type editCost struct {
	betweenNodes, journals, disks, versionLogs, watcher float64
}

// totals returns the cost since the nodes have started. It needs Linux.
func (e *editor) totals() editCost {
	c := e.cluster
	totals := editCost{
		betweenNodes: c.TotalMetric(`dynamo_peer_bytes_total{direction="out"}`),
		journals:     c.TotalMetric("dynamo_store_journal_bytes"),
		versionLogs:  c.TotalMetric("dynamo_history_bytes"),
		watcher:      float64(e.watchedBytes.Load()),
	}
	for _, n := range c.Nodes {
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Pid()))
		assert.OK(e.t, err)
		_, field, _ := strings.Cut(string(counters), "\nwrite_bytes:")
		var written float64
		_, err = fmt.Sscan(field, &written)
		assert.OK(e.t, err)
		totals.disks += written
	}
	return totals
}

// countingTransport counts the bytes that are read from the bodies of responses.
type countingTransport struct{ bytes *atomic.Int64 }

func (c countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		response.Body = countingBody{response.Body, c.bytes}
	}
	return response, err
}

type countingBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}
