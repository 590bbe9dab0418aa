package sizes_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// anonymousBytes returns the memory of a node and its compiler that the kernel cannot reclaim.
func anonymousBytes(pid string) int64 {
	read := func(path string) string {
		b, _ := os.ReadFile(path) // the process may have exited
		return string(b)
	}
	var kib int64
	_, rest, _ := strings.Cut(read("/proc/"+pid+"/status"), "RssAnon:")
	_, _ = fmt.Sscan(rest, &kib)
	total := kib << 10
	lists, _ := filepath.Glob("/proc/" + pid + "/task/*/children") // the pattern is valid
	for _, list := range lists {
		for child := range strings.FieldsSeq(read(list)) {
			if !strings.Contains(read("/proc/"+child+"/cmdline"), "serve") { // until its exec, it shares the node's memory
				total += anonymousBytes(child)
			}
		}
	}
	return total
}

// startWithLimit starts a node in a mount namespace in which two ordinary files stand for a control group.
// Nothing enforces their limit. stop returns the most memory that the node has used.
func startWithLimit(t *testing.T, n *testcluster.Node, limitBytes int64) (stop func() (peakBytes int64)) {
	group := t.TempDir()
	inGroup := func(command ...string) *exec.Cmd {
		const script = `mount --bind "$0" /sys/fs/cgroup && exec env -u GOGC -u GOMEMLIMIT "$@"`
		return exec.Command("unshare", append([]string{"--mount", "--propagation=private", "sh", "-c", script, group}, command...)...)
	}
	if out, err := inGroup("true").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: needs a mount namespace: %v: %s", err, out)
	}
	assert.OK(t, os.WriteFile(filepath.Join(group, "memory.max"), fmt.Append(nil, limitBytes), 0o600))
	current, err := os.Create(filepath.Join(group, "memory.current"))
	assert.OK(t, err)
	n.Command = func(name string, args ...string) *exec.Cmd { return inGroup(append([]string{name}, args...)...) }
	assert.OK(t, n.Start())

	var meter sync.WaitGroup
	var peak int64
	done, pid := make(chan struct{}), fmt.Sprint(n.Pid())
	meter.Go(func() {
		defer current.Close()
		for {
			used := anonymousBytes(pid)
			peak = max(peak, used)
			if _, err := current.WriteAt(fmt.Appendf(nil, "%-20d", used), 0); err != nil {
				t.Error(err)
			}
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	})
	return sync.OnceValue(func() int64 {
		close(done)
		meter.Wait()
		return peak
	})
}

// The node's record cache is full, and clients keep filling it, while it compiles the README's resolver.
func TestUploadInSmallContainer(t *testing.T) {
	const limitBytes, valueBytes = 256 << 20, 100 << 10
	c := testcluster.New(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 1)})
	stopMeter := startWithLimit(t, c.Node("n1"), limitBytes)
	defer stopMeter()
	c.WaitReady()
	keys := 0
	put := func() {
		keys++
		c.Put("n1", "default", fmt.Sprint(keys), strings.Repeat(fmt.Sprintf("%8d", keys), valueBytes/8), client.CallOptions{})
	}
	for keys*valueBytes < limitBytes*2/3 {
		put()
	}
	uploaded := make(chan error, 1)
	go func() { uploaded <- upload(t, c, "carts", "../../examples/cart-merge/cart.wasm") }()
	for pace := time.Tick(10 * time.Millisecond); len(uploaded) == 0; <-pace {
		put()
	}
	assert.OK(t, <-uploaded)
	peak := stopMeter()
	t.Logf("peak: %d MiB", peak>>20)
	if peak > limitBytes {
		t.Error("the node has exceeded its memory limit")
	}
}
