package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// editClusterFile changes the cluster file before any node starts.
func (p *processes) editClusterFile(from, to string) {
	p.t.Helper()
	b, err := os.ReadFile(p.File)
	assert.OK(p.t, err)
	if !bytes.Contains(b, []byte(from)) {
		p.t.Fatalf("no %q in the cluster file", from)
	}
	assert.OK(p.t, os.WriteFile(p.File, bytes.Replace(b, []byte(from), []byte(to), 1), 0o600))
}

// mountSmallDisk mounts a small file system for a node's data. ok is false if mounting is not allowed.
func (p *processes) mountSmallDisk(id, size string) (dir string, ok bool) {
	p.t.Helper()
	dir = p.Node(id).DataDir
	assert.OK(p.t, os.MkdirAll(dir, 0o755))
	if err := mountTmpfs(dir, size); err != nil {
		p.t.Logf("cannot mount a tmpfs for the node: %v", err)
		return dir, false
	}
	p.t.Cleanup(func() {
		p.Node(id).Kill()
		if err := syscall.Unmount(dir, 0); err != nil {
			p.t.Error(err)
		}
	})
	return dir, true
}

func freeBytes(t *testing.T, dir string) int64 {
	t.Helper()
	var st syscall.Statfs_t
	assert.OK(t, syscall.Statfs(dir, &st))
	return int64(st.Bavail) * int64(st.Bsize)
}

func totalBytes(t *testing.T, dir string) int64 {
	t.Helper()
	var st syscall.Statfs_t
	assert.OK(t, syscall.Statfs(dir, &st))
	return int64(st.Blocks) * int64(st.Bsize)
}

// fillDisk fills the file system until leave bytes are free.
func fillDisk(t *testing.T, dir string, leave int64) (remove func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	f, err := os.Create(path)
	assert.OK(t, err)
	remove = func() { _ = os.Remove(path) } // removed already, in some tests
	t.Cleanup(remove)
	for n := freeBytes(t, dir) - leave; n > 0; n = freeBytes(t, dir) - leave {
		err := allocateFile(f, n)
		if err == nil {
			break
		}
		if !errors.Is(err, syscall.ENOSPC) { // the node may write meanwhile
			t.Fatal(err)
		}
	}
	assert.OK(t, f.Close())
	return remove
}

func isDiskFull(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Status == http.StatusInsufficientStorage && e.Code == "disk_full"
}

// putOnce writes without client retries.
func (p *processes) putOnce(id, key string, o client.CallOptions) error {
	ctx, cancel := context.WithTimeout(p.t.Context(), testcluster.Timeout)
	defer cancel()
	_, err := p.Client(id).Put(ctx, "notes", key, []byte("v"), o)
	return err
}

// TestFullDisk fills the disk of one of three nodes. All nodes still coordinate writes. The full node
// serves reads, and stores writes again once there is space.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	dir, small := p.mountSmallDisk("n1", "256m") // two logs of 35 MiB each are preallocated
	limits := map[string]string{"min_free_bytes": "16MiB", "min_free_percent": "50"}
	leave := int64(12 << 20)
	if !small {
		// Simulate a full disk by requiring nearly all available space to stay free.
		mark := min(freeBytes(t, dir)-4<<30, totalBytes(t, dir)/100*50)
		limits["min_free_bytes"] = fmt.Sprint(mark)
		leave = mark - 1<<30
	}
	p.setLimits(limits)
	p.Start()
	p.WaitReady()
	for i := range 30 {
		p.Put(p.IDs()[i%3], "notes", fmt.Sprint("before", i), "v", client.CallOptions{})
	}
	remove := fillDisk(t, dir, leave)
	testcluster.Eventually(t, "n1 shows that its disk is full", func() error {
		if v := p.Metric("n1", "dynamo_disk_full"); v != 1 {
			return fmt.Errorf("disk_full is %v", v)
		}
		return nil
	})
	if small {
		p.checkWhileDiskFull(t)
	} else {
		testcluster.Eventually(t, "507 with every disk full", func() error {
			if err := p.putOnce("n1", "all are full", client.CallOptions{}); !isDiskFull(err) {
				return fmt.Errorf("answer: %v", err)
			}
			return nil
		})
	}
	remove()
	attempts := 0
	testcluster.Eventually(t, "n1 takes writes", func() error {
		attempts++ // use a new key: a failed W=all write may leave a sibling on other nodes
		return p.putOnce("n1", fmt.Sprint("after", attempts), client.CallOptions{W: "all"})
	})
	if v := p.Metric("n1", "dynamo_disk_full"); v != 0 {
		t.Errorf("n1 took a write with disk_full %v", v)
	}
	for i := range 30 {
		if !small {
			break // nothing was written while all disks were full
		}
		testcluster.Eventually(t, "all replicas have the writes made while the disk was full", func() error {
			v, err := p.Client("n1").Get(t.Context(), "notes", fmt.Sprint("during", i), client.CallOptions{R: "all"})
			if err == nil && string(v.Bytes) != "v" {
				err = fmt.Errorf("read after the reset = %+v, want v", v)
			}
			return err
		})
	}
	p.Stop("n1")
}

// checkWhileDiskFull checks the cluster's behaviour while the disk of n1 is full.
func (p *processes) checkWhileDiskFull(t *testing.T) {
	for i := range 30 {
		p.Put(p.IDs()[i%3], "notes", fmt.Sprint("during", i), "v", client.CallOptions{})
	}
	for i := range 30 {
		if v := p.Get("n1", "notes", fmt.Sprint("before", i), client.CallOptions{R: "all"}); string(v.Bytes) != "v" {
			t.Errorf("before%d via n1: %+v", i, v)
		}
		if v := p.Get("n1", "notes", fmt.Sprint("during", i), client.CallOptions{}); string(v.Bytes) != "v" {
			t.Errorf("during%d via n1: %+v", i, v)
		}
	}
	if p.Metric("n1", "dynamo_disk_full_refused_total") == 0 {
		t.Error("disk_full_refused_total is 0 on n1")
	}
	r, err := http.Get(p.Node("n1").URL() + "/readyz")
	assert.OK(t, err)
	_ = r.Body.Close()
	if r.StatusCode != http.StatusOK {
		t.Errorf("readyz of the full node: %d", r.StatusCode)
	}
	// If no other node can take the write, the client gets the cause.
	attempts := 0
	p.blockPeers("n1", "n2", "n3")
	testcluster.Eventually(t, "507 from an isolated node with a full disk", func() error {
		if err := p.putOnce("n1", "alone", client.CallOptions{W: "1"}); !isDiskFull(err) {
			return fmt.Errorf("answer: %v", err)
		}
		return nil
	})
	p.blockPeers("n1")
	testcluster.Eventually(t, "n1 reconnects", func() error {
		attempts++
		return p.putOnce("n1", fmt.Sprint("again", attempts), client.CallOptions{})
	})
}

// TestExitWhenJournalIsOutOfSpace disables the free-space check and fills the disk. The node must exit with an
// error, and have every acknowledged write after a restart.
func TestExitWhenJournalIsOutOfSpace(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 1)
	dir, small := p.mountSmallDisk("n1", "24m")
	if !small {
		// A file size limit of 8 MiB (16 MiB if the shell counts in KiB) also makes the log fail.
		p.Node("n1").Command = withShellSetup("ulimit -f 16384 && trap '' XFSZ")
	}
	p.setLimits(map[string]string{"min_free_bytes": "0"})
	p.Start("n1")
	p.WaitReady("n1")
	if small {
		fillDisk(t, dir, 2<<20)
	}
	p.checkExitOnLogFailure(t)
}

func (p *processes) checkExitOnLogFailure(t *testing.T) {
	n := p.Node("n1")
	acked := map[string]bool{}
	value := bytes.Repeat([]byte("x"), 32<<10)
	ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
	defer cancel()
	for i := 0; n.Running(); i++ {
		if ctx.Err() != nil {
			t.Fatal("the node is still running")
		}
		key := fmt.Sprint("k", i)
		if _, err := p.Client("n1").Put(ctx, "notes", key, value, client.CallOptions{}); err == nil {
			acked[key] = true
		}
	}
	err := n.Wait()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() == 0 {
		t.Fatalf("the process ended with %v", err)
	}
	log := p.Node("n1").Output()
	if !strings.Contains(log, "no space left on device") && !strings.Contains(log, "file too large") {
		t.Errorf("the log lacks the cause: %s", log)
	}
	t.Logf("%d writes were acknowledged, then: %v", len(acked), err)
	if len(acked) == 0 {
		t.Error("no write was acknowledged before the disk filled up")
	}
	_ = os.Remove(filepath.Join(n.DataDir, "filler")) // there is none without a small disk
	n.Command = exec.Command
	p.Start("n1")
	p.WaitReady("n1")
	for key := range acked {
		if v := p.Get("n1", "notes", key, client.CallOptions{}); !bytes.Equal(v.Bytes, value) {
			t.Errorf("%s was acknowledged, and is %d bytes after the restart", key, len(v.Bytes))
		}
	}
}

// TestUnusableData corrupts the database of a stopped node.
func TestUnusableData(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	p.Put("n1", "notes", "k", "v", client.CallOptions{W: "all"})
	p.Stop("n1")
	data := p.Node("n1").DataDir
	tables, err := filepath.Glob(filepath.Join(data, "db", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("found no tables: %v", err)
	}
	for _, table := range tables { // both copies of the metadata
		assert.OK(t, os.Truncate(table, 10))
	}
	out, err := exec.Command(p.Binary, "serve", "-f", p.File, "--node", "n1", "--log-level", "error").CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("the process ended with %v", err)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	hints := 0
	for _, line := range lines {
		if strings.HasPrefix(line, "dynamo: ") && strings.Contains(line, data) && strings.Contains(line, "--reset-unusable-data") {
			hints++
		}
	}
	if hints != 1 {
		t.Errorf("want one line that suggests --reset-unusable-data, got:\n%s", out)
	}
	assert.OK(t, p.Node("n1").Start("--reset-unusable-data"))
	p.WaitReady("n1")
	aside, err := filepath.Glob(filepath.Join(data, "db.unusable-*", filepath.Base(tables[0])))
	if err != nil || len(aside) != 1 {
		t.Errorf("tables moved aside = %q, %v; want one", aside, err)
	}
	p.Put("n1", "notes", "k2", "v2", client.CallOptions{})
	if v := p.Get("n1", "notes", "k", client.CallOptions{}); string(v.Bytes) != "v" {
		t.Errorf("read after the reset = %+v, want v", v)
	}
}

// TestRestoredSnapshot restores a data directory from a copy taken before its last run.
func TestRestoredSnapshot(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	p.Put("n1", "default", "k", "old", client.CallOptions{})
	data := p.Node("n3").DataDir
	snapshot := filepath.Join(t.TempDir(), "n3")
	restart := func(change func() error) {
		t.Helper()
		p.Stop("n3")
		assert.OK(t, change())
		p.Start("n3")
		p.WaitReady("n3")
	}
	restart(func() error { return os.CopyFS(snapshot, os.DirFS(data)) })
	p.Put("n1", "default", "k", "new", client.CallOptions{})
	restart(func() error { return errors.Join(os.RemoveAll(data), os.CopyFS(data, os.DirFS(snapshot))) })
	if v := p.Get("n3", "default", "k", client.CallOptions{}); string(v.Bytes) != "new" {
		t.Errorf("n3 returned %q, want new", v.Bytes)
	}
	if log := p.Node("n3").Output(); !strings.Contains(log, "new identity") {
		t.Error("the restored disk kept its old identity")
	}
}

// TestDeletesFreeDiskSpace fills all disks. Deletes must still succeed, and the freed space must become
// writable without a restart.
func TestDeletesFreeDiskSpace(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	for _, id := range p.IDs() {
		if _, small := p.mountSmallDisk(id, "448m"); !small {
			t.Skip("SKIPPED: small disks need root")
		}
	}
	p.setLimits(map[string]string{"min_free_bytes": "48MiB", "min_free_percent": "50"})
	p.Start()
	p.WaitReady()
	value, contexts := make([]byte, 1<<20), map[string]string{}
	random := rand.NewChaCha8([32]byte{1}) // incompressible data
	for i := 0; ; i++ {
		_, _ = random.Read(value) // it never fails
		key := fmt.Sprint("big", i)
		token, err := p.Client(p.IDs()[i%3]).Put(t.Context(), "default", key, value, client.CallOptions{W: "all"})
		if err != nil {
			t.Logf("after %d MiB: %v", i, err)
			break
		}
		contexts[key] = token
		if i > 500 {
			t.Fatal("the disks do not fill up")
		}
	}
	for key, token := range contexts {
		if _, err := p.Client("n1").Delete(t.Context(), "default", key, client.CallOptions{Context: token}); err != nil {
			t.Fatalf("delete %s: %v", key, err)
		}
	}
	attempts := 0
	testcluster.Eventually(t, "all replicas take writes", func() error {
		attempts++
		_, err := p.Client("n1").Put(t.Context(), "default", fmt.Sprint("after", attempts), value, client.CallOptions{W: "all"})
		return err
	})
}
