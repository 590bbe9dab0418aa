package costs

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	timedBinary = flag.String("binary", "", "measure the CPU time of resolvers with this dynamo binary")
	timedRounds = flag.Int("rounds", 5, "number of turns of each resolver in each load, with -binary")
)

// turnCPU is the least CPU time that the nodes spend in a turn.
const turnCPU = 60 * time.Millisecond

// TestResolverTime prints a table: the CPU time of three real nodes for the loads
// of TestResolverCosts, as a multiple of that in a keyspace without a resolver.
func TestResolverTime(t *testing.T) {
	if *timedBinary == "" {
		t.Skip(`run by "make bench SCOPE=resolvers"`)
	}
	if *timedRounds < 1 {
		t.Fatal("-rounds must be at least 1")
	}
	resolvers := cartResolvers(t)
	c := startTimedCluster(t, "", resolvers)
	header := []string{"CPU time", "plain"}
	for _, r := range resolvers {
		header = append(header, r.title)
	}
	printRow := func(cells []string) { fmt.Printf("| %s |\n", strings.Join(cells, " | ")) }
	printRow(header)
	printRow(slices.Repeat([]string{"---"}, len(header)))
	for _, l := range cartLoads() {
		for _, size := range cartSizes() {
			printRow(c.compare(resolvers, l, size))
		}
	}
}

// timedCluster is three processes with a connection to each.
type timedCluster struct {
	*testcluster.Cluster
	t       *testing.T
	clients []*client
}

// startTimedCluster appends yaml to the cluster file.
func startTimedCluster(t *testing.T, yaml string, resolvers []cartResolver) *timedCluster {
	c := &timedCluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: *timedBinary, Nodes: testcluster.Nodes(t, 3), YAML: yaml})}
	c.Start()
	c.WaitReady()
	c.command("keyspace", "create", plainKeyspace)
	for _, r := range resolvers {
		path := filepath.Join(c.Dir, r.name+r.extension)
		assert.OK(t, os.WriteFile(path, r.content, 0o600))
		c.command("resolver", "upload", r.name, path, "--create")
	}
	c.awaitIdle(time.Second) // the nodes compile and check the resolvers in the background
	for _, n := range c.Nodes {
		conn, err := net.Dial("tcp", n.HTTP)
		assert.OK(t, err)
		t.Cleanup(func() { assert.OK(t, conn.Close()) })
		c.clients = append(c.clients, newClient(t, conn, func() {}))
	}
	return c
}

func (c *timedCluster) command(args ...string) {
	cmd := exec.CommandContext(c.t.Context(), c.Binary, append(args, "--endpoint", c.Nodes[0].URL())...)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// compare returns one row. The keyspaces take turns, so that a change in the machine's speed affects all of them.
func (c *timedCluster) compare(resolvers []cartResolver, l cartLoad, size cartSize) []string {
	// A plain keyspace has no merges and no operations, so it makes the same changes by consecutive updates.
	plainLoad := cartLoad{name: l.name, step: (*shopper).update}
	plain := newShopper(c.clients, cartResolver{name: plainKeyspace}, plainLoad, size)
	var shoppers []*shopper
	for _, r := range resolvers {
		shoppers = append(shoppers, newShopper(c.clients, r, l, size))
	}
	var plainSeconds []float64
	ratios := make([][]float64, len(shoppers))
	for range *timedRounds {
		base := c.turn(plain, plainLoad) * float64(l.changes)
		plainSeconds = append(plainSeconds, base)
		for i, s := range shoppers {
			ratios[i] = append(ratios[i], c.turn(s, l)/base)
		}
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	cells := []string{l.name + ", " + size.name, fmt.Sprintf("%.1f ms", 1000*median(plainSeconds))}
	for i, s := range shoppers {
		s.read(s.client(0))
		cells = append(cells, fmt.Sprintf("%.1f×", median(ratios[i])))
	}
	return cells
}

// turn repeats a step, and returns the CPU seconds of one.
func (c *timedCluster) turn(s *shopper, l cartLoad) float64 {
	before, steps := c.cpu(), 0
	for ; steps == 0 || c.cpu()-before < turnCPU; steps++ {
		l.step(s)
	}
	c.awaitIdle(5 * time.Millisecond) // the third replica may still be writing
	return (c.cpu() - before).Seconds() / float64(steps)
}

// awaitIdle waits until the nodes have used less than a tenth of a core during one window.
func (c *timedCluster) awaitIdle(window time.Duration) {
	deadline, before := time.Now().Add(testcluster.Timeout), c.cpu()
	for now := range time.Tick(window) {
		used := c.cpu() - before
		if used < window/10 {
			return
		}
		if now.After(deadline) {
			c.t.Fatalf("the nodes still use %s of CPU time in %s", used, window)
		}
		before += used
	}
}

// cpu returns the CPU time of all nodes.
func (c *timedCluster) cpu() (sum time.Duration) {
	for _, n := range c.Nodes {
		sum += c.cpuOf(n.Pid())
	}
	return sum
}

// cpuOf returns the CPU time of processes. /proc has it only in steps of 10 ms, so it reads their clocks.
func (c *timedCluster) cpuOf(pids ...int) (sum time.Duration) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
		var used unix.Timespec
		assert.OK(c.t, unix.ClockGettime(clock, &used))
		sum += time.Duration(used.Nano())
	}
	return sum
}
