package disks

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var rounds = flag.Int("disks.rounds", 6, "number of power cuts on each file system")

// startOnDisks starts three nodes, each on a disk of its own.
func startOnDisks(t *testing.T, binary, kind string) (*testcluster.Cluster, map[string]*disk) {
	t.Setenv("GOMEMLIMIT", "96MiB") // a checkpoint every few megabytes
	nodes, disks := testcluster.Nodes(t, 3), make(map[string]*disk)
	for _, n := range nodes {
		disks[n.ID] = newDisk(t, kind)
		n.DataDir = filepath.Join(disks[n.ID].dir, "data")
	}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: nodes, Partitions: 16})
	c.Start()
	c.WaitReady()
	return c, disks
}

// TestPowerCuts cuts the power of one node or of all, under every kind of write. The nodes must start without help,
// and have each acknowledged write exactly once.
func TestPowerCuts(t *testing.T) {
	inOwnNamespace(t, func(binary string) {
		for _, kind := range []string{"ext4", "xfs"} {
			t.Run(kind, func(t *testing.T) { testPowerCuts(t, binary, kind) })
		}
	})
}

func testPowerCuts(t *testing.T, binary, kind string) {
	c, disks := startOnDisks(t, binary, kind)
	l := newLedger(t, c.Nodes)
	lostControls := 0
	for round := range *rounds {
		ids := c.IDs()
		rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		victims := ids
		if round%3 == 2 {
			victims = ids[:1]
		}
		stop := l.start()
		l.awaitWrites(100 + rand.Int64N(200))
		for _, id := range victims {
			disks[id].writeControl()
		}
		cutPower(c, disks, victims)
		stop()
		for _, id := range victims {
			disks[id].powerOn()
			if disks[id].hasLostControl() {
				lostControls++
			}
		}
		// Any two nodes must have every acknowledged write, so the last one starts after the check.
		c.Start(victims[:min(len(victims), 2)]...)
		c.WaitReady(ids[:2]...)
		t.Logf("round %d: cut %v; checked %d acknowledged writes", round, victims, l.check())
		if len(victims) == 3 {
			c.Start(ids[2])
		}
		c.WaitReady()
		l.checkWholeCounter()
	}
	t.Logf("%d files that were not synced have vanished", lostControls)
	if lostControls == 0 {
		t.Error("no file that was not synced has vanished, so these power cuts show nothing")
	}
	if l.increments.Load() == 0 || l.swaps.Load() == 0 {
		t.Errorf("only %d increments and %d swaps were acknowledged", l.increments.Load(), l.swaps.Load())
	}
}

// cutPower stops the disks while the nodes are writing to them. Killing a node first would let its writes finish.
func cutPower(c *testcluster.Cluster, disks map[string]*disk, ids []string) {
	for _, id := range ids {
		disks[id].cutPower()
	}
	for _, id := range ids {
		// The node may have exited already, because its disk has failed.
		_ = c.Node(id).Signal(os.Kill)
		_ = c.Node(id).Wait()
	}
}

const control = "never synced"

// writeControl writes a file that a power cut should lose.
func (d *disk) writeControl() {
	assert.OK(d.t, os.WriteFile(filepath.Join(d.dir, "control"), []byte(control), 0o600))
}

func (d *disk) hasLostControl() bool {
	path := filepath.Join(d.dir, "control")
	content, _ := os.ReadFile(path) // empty if it is missing
	assert.OK(d.t, os.RemoveAll(path))
	return string(content) != control
}

// TestHungDisk hangs the disk of an idle node. It must withdraw, everybody must see why, and the others must serve.
func TestHungDisk(t *testing.T) {
	inOwnNamespace(t, func(binary string) {
		c, disks := startOnDisks(t, binary, "ext4")
		l := newLedger(t, c.Nodes[1:])
		await := func(id, path string, status int, text string) {
			testcluster.Eventually(t, path+" of "+id, func() error {
				if r := send(c.Node(id), request{method: http.MethodGet, path: path}); r.status != status || !strings.Contains(r.body, text) {
					return fmt.Errorf("got %d %.300s, want %d with %q", r.status, r.body, status, text)
				}
				return nil
			})
		}
		disks["n1"].hang()
		defer disks["n1"].resume() // a process that waits for its disk cannot be killed
		await("n1", "/readyz?quorum=majority", http.StatusServiceUnavailable, "the disk of node n1 hangs")
		await("n1", counterPath, http.StatusServiceUnavailable, "the disk of node n1 hangs")
		await("n1", "/readyz", http.StatusOK, "")
		for _, n := range c.Nodes {
			await(n.ID, "/metrics", http.StatusOK, `dynamo_member_disk_hung{member="n1"} 1`)
			out, err := exec.Command(binary, "cluster", "status", "--endpoint", n.URL()).CombinedOutput()
			if err != nil || strings.Count(string(out), "warning: the disk of node n1 does not keep up") != 1 {
				t.Errorf("the status via %s: %v\n%s", n.ID, err, out)
			}
		}
		for key := range 24 { // a third of them have their queues on n1
			operation := request{method: http.MethodPost, path: fmt.Sprint("/v1/kv/sums/key-", key), body: `{"add":{"n":1}}`}
			if r := l.send(operation); r.status != http.StatusNoContent {
				t.Errorf("%s: %d %s", operation.path, r.status, r.body)
			}
		}
		disks["n1"].resume()
		await("n1", "/readyz?quorum=majority&synced=true", http.StatusOK, "")
		await("n2", "/metrics", http.StatusOK, `dynamo_member_disk_hung{member="n1"} 0`)
	})
}
