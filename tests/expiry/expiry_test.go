// Package expiry tests with real processes that expired sessions disappear and free their space.
package expiry

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

var (
	sessions = flag.Int("expiry.sessions", 3000, "number of sessions in TestSessionsExpire")
	steady   = flag.Duration("expiry.steady", 0, "length of TestDiskUseLevelsOff, at least 3m; 0 skips it")
	lifetime = flag.Duration("expiry.lifetime", 10*time.Second, "context_lifetime in TestSessionsExpire; a watcher that lags more is reset")
	builder  testcluster.Builder
)

const (
	keyspace   = "sessions"
	batchLines = 250
	permanent  = 50
	// slackMiB is the space that a node may keep because it is not worth a compaction.
	slackMiB = 4
)

func TestMain(m *testing.M) {
	defer builder.Remove()
	m.Run()
}

type cluster struct {
	*testcluster.Cluster
	t       *testing.T
	written int
}

func start(t *testing.T, nodes []*testcluster.Node, replicas int, lifetime time.Duration) *cluster {
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: nodes, DefaultTimeouts: true,
		Limits: map[string]string{"request_timeout": "5s", "max_timeout": "5s", "context_lifetime": lifetime.String(), "settle_after": (lifetime + 5*time.Second).String()},
		YAML:   fmt.Sprintf("keyspaces:\n  - {name: %s, n: %d, conflict: lww, ttl: 5s}\n", keyspace, replicas),
	})}
	c.Start()
	c.WaitReady()
	return c
}

// write stores incompressible values under new keys, with the keyspace's ttl if ttl is nil.
func (c *cluster) write(count, valueBytes int, ttl *schema.TTL) {
	for ; count > 0; count -= batchLines {
		var body bytes.Buffer
		lines := min(count, batchLines)
		for range lines {
			value := make([]byte, valueBytes)
			rand.Read(value)
			c.written++
			line := schema.BatchLine{Op: "put", Key: new(fmt.Sprintf("s%08d", c.written)), Value: &value, TTL: ttl}
			assert.OK(c.t, json.NewEncoder(&body).Encode(line))
		}
		testcluster.Eventually(c.t, "a batch is stored", func() error {
			resp, err := c.Client("n1").Do(c.t.Context(), client.Request{Method: http.MethodPost, Path: client.Path("kv", keyspace), Body: body.Bytes()})
			if err == nil && bytes.Count(resp.Body, []byte(`"status":204`)) != lines {
				err = fmt.Errorf("some lines failed: %.300s", resp.Body)
			}
			return err
		})
	}
}

// records returns the number of keys on all disks, including expiry markers.
func (c *cluster) records() int { return int(c.TotalMetric("dynamo_store_keys")) }

// diskMiB returns the size of all data directories, without the fixed reserve for a full disk.
func (c *cluster) diskMiB() (total int) {
	for _, id := range c.IDs() {
		_ = filepath.Walk(c.Node(id).DataDir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && info.Name() != "ballast" { // compactions remove files during the walk
				total += int(info.Size())
			}
			return nil
		})
	}
	return total >> 20
}

func TestSessionsExpire(t *testing.T) {
	const valueBytes, replicas = 1 << 10, 3
	nodes := testcluster.Nodes(t, 6)
	c := start(t, nodes[:5], replicas, *lifetime)
	m := c.startMirror()
	c.write(permanent, valueBytes, new(schema.TTL(0)))
	for _, id := range []string{"n2", "n4"} {
		c.write(*sessions/5, valueBytes, nil)
		c.Node(id).Kill()
		c.write(*sessions/5, valueBytes, nil)
		c.Start(id)
		c.WaitReady(id)
	}
	c.Add(nodes[5])
	c.Start("n6")
	testcluster.Eventually(t, "n6 joins", func() error {
		out, err := exec.Command(c.Binary, "cluster", "join", "n6", "-f", c.File, "--yes", "--endpoint", c.Node("n1").URL()).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	c.write(*sessions/5, valueBytes, nil)
	c.WaitReady("n6")

	began, writtenMiB := time.Now(), replicas*c.written*valueBytes>>20
	status := func() string {
		return fmt.Sprintf("%d records, %d MiB on disk", c.records(), c.diskMiB())
	}
	t.Logf("after writing %d MiB: %s", writtenMiB, status())
	tick := time.Tick(time.Second) // reading the metrics is not free
	err := testcluster.Poll(t.Context(), 8*time.Minute, func(context.Context) error {
		<-tick
		if c.records() != replicas*permanent || c.diskMiB() > writtenMiB/10+slackMiB*len(nodes) {
			return fmt.Errorf("the space is not freed: %s", status())
		}
		return nil
	})
	assert.OK(t, err)
	t.Logf("%v later: %s", time.Since(began).Round(time.Second), status())
	testcluster.Eventually(t, "the mirror is exact", func() error { return c.compareMirror(m) })
	for _, id := range c.IDs() {
		page, err := c.Client(id).List(t.Context(), keyspace, "", "", 1000)
		if err != nil || len(page.Keys) != permanent || page.Keys[permanent-1] != fmt.Sprintf("s%08d", permanent) {
			t.Errorf("%s lists %q, %v", id, page.Keys, err)
		}
	}
}

// TestDiskUseLevelsOff writes 500 sessions of 8 KiB a second. Every replica reclaims space by itself,
// so one node is enough.
func TestDiskUseLevelsOff(t *testing.T) {
	if *steady == 0 {
		t.Skip("needs -expiry.steady")
	}
	const valueBytes, perSecond = 8 << 10, 500
	c := start(t, testcluster.Nodes(t, 1), 1, time.Second)
	var sizes []int
	tick := time.Tick(time.Second)
	for len(sizes) < int(steady.Seconds()) {
		<-tick
		c.write(perSecond, valueBytes, nil)
		total := c.diskMiB()
		if sizes = append(sizes, total); len(sizes)%20 == 0 {
			t.Logf("%d MiB written: %d records, %d MiB on disk", c.written*valueBytes>>20, c.records(), total)
		}
	}
	// Compactions make the size oscillate, so compare the peaks of the two halves.
	first, second := slices.Max(sizes[:len(sizes)/2]), slices.Max(sizes[len(sizes)/2:])
	t.Logf("peaks: %d MiB, then %d MiB", first, second)
	if halfMiB := c.written * valueBytes >> 21; second-first > halfMiB/5 {
		t.Errorf("writing %d MiB more raised the peak by %d MiB", halfMiB, second-first)
	}
}
