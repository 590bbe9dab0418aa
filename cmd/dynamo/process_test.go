package main

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// builder holds the binary that the tests of this package share.
var builder testcluster.Builder

func TestMain(m *testing.M) {
	// Process tests mostly wait, so run more of them in parallel than there are cores.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	defer builder.Remove()
	m.Run()
}

// processes is a cluster of real processes, with request helpers that fail the test on errors.
type processes struct {
	*testcluster.Cluster
	t testing.TB
}

// newProcesses configures n nodes in up to three zones. It does not start them.
func newProcesses(t testing.TB, n int) *processes {
	t.Helper()
	return newProcessesOf(t, builder.Binary(t), n)
}

func newProcessesOf(t testing.TB, binary string, n int) *processes {
	t.Helper()
	const keyspaces = `keyspaces:
  - {name: carts, conflict: resolver, resolver: 'builtin:cart'}
  - {name: notes, conflict: siblings}
  - {name: profiles, conflict: resolver, resolver: 'builtin:json-merge'}
`
	config := testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, n), YAML: keyspaces}
	for i, node := range config.Nodes {
		node.Zone = fmt.Sprint("z", i%3)
	}
	return &processes{testcluster.New(t, config), t}
}

// setLimits rewrites the cluster file with the given limits.
func (p *processes) setLimits(limits map[string]string) {
	p.t.Helper()
	p.Limits = limits
	p.WriteFile()
}

// withShellSetup returns a testcluster.Node.Command that runs a shell command, such as ulimit, first.
func withShellSetup(setup string) func(string, ...string) *exec.Cmd {
	return func(name string, args ...string) *exec.Cmd {
		return exec.Command("sh", append([]string{"-c", setup + ` && exec "$0" "$@"`, name}, args...)...)
	}
}

// blockPeers blocks the traffic between id and the given nodes. With none, it restores all traffic.
func (p *processes) blockPeers(id string, from ...string) {
	p.t.Helper()
	body := `{"nodes":[]}`
	if len(from) > 0 {
		body = `{"nodes":["` + strings.Join(from, `","`) + `"]}`
	}
	r := client.Request{Method: http.MethodPut, Path: "/v1/debug/cut", Body: []byte(body)}
	if _, err := p.Client(id).Do(p.t.Context(), r); err != nil {
		p.t.Fatal(err)
	}
}

const (
	apples = `{"items":{"apple":2}}`
	pears  = `{"items":{"pear":1}}`
	both   = `{"items":{"apple":2,"pear":1}}`
)

// TestRealCluster runs three processes through merges, siblings, a network partition and kill -9.
// It does not run in parallel with other tests, because each node must compile a large module within
// the compile timeout. Under -short, the nodes use a small built-in module instead.
func TestRealCluster(t *testing.T) {
	p := newProcessesOf(t, builder.Build(t), 3) // also under -short
	if !testing.Short() {
		module, err := filepath.Abs("../../examples/cart-merge/cart.wasm")
		assert.OK(t, err)
		p.editClusterFile("builtin:cart", module)
	}
	p.Start()
	p.WaitReady()
	t.Run("concurrent writes are merged on every node", p.testMerge)
	t.Run("a built-in resolver merges", p.testBuiltinMerge)
	t.Run("siblings are shown and replaced by a write that saw them", p.testSiblings)
	t.Run("both sides of a network partition converge", p.testPartition)
	t.Run("killing all nodes loses no acknowledged write", p.testCrashRecovery)
	t.Run("a graceful stop exits with 0", p.testShutdown)
}

func (p *processes) testMerge(t *testing.T) {
	var wg sync.WaitGroup
	for id, cart := range map[string]string{"n1": apples, "n2": pears} {
		wg.Go(func() { p.Put(id, "carts", "both", cart, client.CallOptions{ContentType: "application/json"}) })
	}
	wg.Wait()
	for _, id := range p.IDs() {
		if v := p.GetMerged(id, "carts", "both"); string(v.Bytes) != both || v.Count != 2 || v.Merged == "" {
			t.Errorf("unexpected value from %s: %+v", id, v)
		}
	}
}

func (p *processes) testBuiltinMerge(t *testing.T) {
	p.Put("n1", "profiles", "ada", `{"name":"ada","at":{"home":1}}`, client.CallOptions{})
	p.Put("n2", "profiles", "ada", `{"name":"ada","at":{"work":2}}`, client.CallOptions{})
	for _, id := range p.IDs() {
		v := p.GetMerged(id, "profiles", "ada")
		if string(v.Bytes) != `{"at":{"home":1,"work":2},"name":"ada"}` || v.Count != 2 || v.ContentType != "application/json" {
			t.Errorf("unexpected value from %s: %+v", id, v)
		}
	}
}

func (p *processes) testSiblings(t *testing.T) {
	p.Put("n1", "notes", "k", "one", client.CallOptions{})
	p.Put("n3", "notes", "k", "two", client.CallOptions{})
	v := p.Get("n2", "notes", "k", client.CallOptions{})
	if len(v.Siblings) != 2 || v.Context == "" {
		t.Fatalf("got %+v, want two siblings and a context", v)
	}
	p.Put("n2", "notes", "k", "three", client.CallOptions{Context: v.Context})
	for _, id := range p.IDs() {
		if v := p.Get(id, "notes", "k", client.CallOptions{}); string(v.Bytes) != "three" || v.Count != 1 {
			t.Errorf("unexpected value from %s: %+v", id, v)
		}
	}
}

func (p *processes) testPartition(t *testing.T) {
	one := client.CallOptions{R: "1", W: "1"}
	p.blockPeers("n1", "n2", "n3")
	p.blockPeers("n2", "n1")
	p.blockPeers("n3", "n1")
	p.Put("n1", "carts", "cut", apples, one)
	p.Put("n2", "carts", "cut", pears, client.CallOptions{})
	if v := p.Get("n1", "carts", "cut", one); string(v.Bytes) != apples {
		t.Errorf("n1 sees %s across the partition", v.Bytes)
	}
	if _, err := p.Client("n1").Put(t.Context(), "carts", "cut", []byte(apples), client.CallOptions{Timeout: 2 * time.Second}); err == nil {
		t.Error("the isolated node accepted a write at W=2")
	}
	for _, id := range p.IDs() {
		p.blockPeers(id)
	}
	testcluster.Eventually(t, "all replicas answer", func() error {
		v, err := p.Client("n1").Get(t.Context(), "carts", "cut", client.CallOptions{R: "all"})
		if err == nil && string(v.Bytes) != both {
			err = fmt.Errorf("answer %s", v.Bytes)
		}
		return err
	})
	for _, id := range p.IDs() {
		testcluster.Eventually(t, id+" answers with the merged cart", func() error {
			if v := p.Get(id, "carts", "cut", client.CallOptions{}); string(v.Bytes) != both {
				return fmt.Errorf("%s", v.Bytes)
			}
			return nil
		})
	}
}

func (p *processes) testCrashRecovery(t *testing.T) {
	const writers, each = 8, 25
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				p.Put(p.IDs()[(w+i)%3], "notes", fmt.Sprintf("w%d-%d", w, i), fmt.Sprint(w, i), client.CallOptions{})
			}
		})
	}
	wg.Wait()
	for _, id := range p.IDs() {
		p.Node(id).Kill()
	}
	p.Start()
	p.WaitReady()
	for w := range writers {
		for i := range each {
			id := p.IDs()[(w+i+1)%3]
			if v := p.Get(id, "notes", fmt.Sprintf("w%d-%d", w, i), client.CallOptions{}); string(v.Bytes) != fmt.Sprint(w, i) {
				t.Errorf("w%d-%d via %s: %+v", w, i, id, v)
			}
		}
	}
	for _, id := range p.IDs() { // as soon as it has compiled the resolver again
		testcluster.Eventually(t, id+" merges after the restart", func() error {
			if v := p.Get(id, "carts", "both", client.CallOptions{}); string(v.Bytes) != both {
				return fmt.Errorf("%s", v.Bytes)
			}
			return nil
		})
	}
}

func (p *processes) testShutdown(t *testing.T) {
	p.testReload(t)
	signals := []os.Signal{syscall.SIGTERM, os.Interrupt, syscall.SIGTERM}
	for i, sig := range signals {
		if err := p.Nodes[i].Stop(sig); err != nil {
			t.Errorf("%s: %v", p.IDs()[i], err)
		}
	}
	p.Start()
	p.WaitReady()
	if v := p.Get("n3", "notes", "k", client.CallOptions{}); string(v.Bytes) != "three" {
		t.Errorf("after a clean restart: %+v", v)
	}
}

// testReload changes the tokens while a node runs, as "systemctl reload" does.
func (p *processes) testReload(t *testing.T) {
	file, err := os.ReadFile(p.File)
	assert.OK(t, err)
	status := func(want int) {
		t.Helper()
		assert.OK(t, p.Node("n1").Signal(syscall.SIGHUP))
		testcluster.Eventually(t, fmt.Sprint("status ", want), func() error {
			r, err := http.Get(p.Node("n1").URL() + "/v1/cluster")
			if err != nil {
				return err
			}
			r.Body.Close()
			if r.StatusCode != want {
				return fmt.Errorf("status %d", r.StatusCode)
			}
			return nil
		})
	}
	for _, step := range []struct {
		file string
		want int
	}{{"tokens: [{name: ops, token: secret, role: admin}]\n" + string(file), http.StatusUnauthorized}, {"nonsense", http.StatusUnauthorized}, {string(file), http.StatusOK}} {
		assert.OK(t, os.WriteFile(p.File, []byte(step.file), 0o600))
		status(step.want)
	}
}

// TestForeignNodesAreRejected starts nodes that belong to different clusters.
func TestForeignNodesAreRejected(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	p.Stop("n3")
	for name, c := range map[string]struct{ from, to, want string }{
		"another cluster":              {"cluster: test", "cluster: others", "cluster"},
		"another number of partitions": {"partitions: 64", "partitions: 128", "partitions"},
		"another secret":               {"partitions: 64", "partitions: 64\nsecret: another-secret-than-that-of-the-others", "secret"},
	} {
		t.Run(name, func(t *testing.T) {
			foreign := newProcesses(t, 3)
			for i, n := range foreign.Nodes {
				n.HTTP, n.Peer, n.Gossip = p.Nodes[i].HTTP, p.Nodes[i].Peer, p.Nodes[i].Gossip
			}
			foreign.WriteFile()
			foreign.editClusterFile(c.from, c.to)
			foreign.Start("n3")
			testcluster.Eventually(t, "the refusal is logged with its reason", func() error {
				log := p.Node("n1").Output() + p.Node("n2").Output() + foreign.Node("n3").Output()
				for line := range strings.SplitSeq(log, "\n") {
					if strings.Contains(line, "refused") && strings.Contains(line, c.want) {
						return nil
					}
				}
				return fmt.Errorf("log of n3: %s", foreign.Node("n3").Output())
			})
		})
	}
	p.Put("n1", "notes", "k", "still here", client.CallOptions{})
}

// TestPausedNode suspends one of five nodes with SIGSTOP, which leaves its sockets open.
// Requests to the other nodes must succeed, and the node must serve again after SIGCONT.
// TestUnresponsiveNodeIsAvoided in sim checks the latency on virtual time.
func TestPausedNode(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 5)
	p.Start()
	p.WaitReady()
	paused := p.Node("n5")
	for i := range 100 {
		p.putAndGet(i)
	}
	assert.OK(t, paused.Pause())
	for i := range 300 {
		p.putAndGet(i)
	}
	assert.OK(t, paused.Signal(syscall.SIGCONT))
	testcluster.Eventually(t, "n5 is back", func() error {
		_, err := p.Client("n1").Get(t.Context(), "default", "paused-1", client.CallOptions{R: "all"})
		if err != nil {
			return err
		}
		_, err = p.Client("n5").Get(t.Context(), "default", "paused-1", client.CallOptions{})
		return err
	})
}

// putAndGet writes a key through one of the first four nodes and reads it through another.
func (p *processes) putAndGet(i int) {
	p.t.Helper()
	key := fmt.Sprint("paused-", i%100)
	p.Put(p.Nodes[i%4].ID, "default", key, "v", client.CallOptions{})
	p.Get(p.Nodes[(i+1)%4].ID, "default", key, client.CallOptions{})
}

// BenchmarkPausedNode measures a write and a read from the moment one of five nodes is paused.
func BenchmarkPausedNode(b *testing.B) {
	p := newProcesses(b, 5)
	p.DefaultTimeouts = true
	p.WriteFile()
	p.Start()
	p.WaitReady()
	for i := range 100 {
		p.putAndGet(i)
	}
	assert.OK(b, p.Node("n5").Pause())
	var worst time.Duration
	for i := 0; b.Loop(); i++ {
		start := time.Now()
		p.putAndGet(i)
		worst = max(worst, time.Since(start))
	}
	b.ReportMetric(float64(worst.Milliseconds()), "worst-ms")
}

// BenchmarkRestart measures the time from killing all nodes to the first successful read.
func BenchmarkRestart(b *testing.B) {
	p := newProcesses(b, 3)
	p.Start()
	p.WaitReady()
	p.Put("n1", "notes", "k", "v", client.CallOptions{})
	for b.Loop() {
		for _, n := range p.Nodes {
			n.Kill()
		}
		p.Start()
		testcluster.Eventually(b, "first read", func() error {
			_, err := p.Client("n2").Get(b.Context(), "notes", "k", client.CallOptions{})
			return err
		})
	}
}
