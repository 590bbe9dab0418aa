// Package packages installs the output of "make package" outside the checkout and smoke-tests it: it
// starts three nodes, replicates a value and merges a conflict. Run it with "make packages-test".
package packages

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var enabled = flag.Bool("packages", false, "build and test the packages")

func TestPackages(t *testing.T) {
	if !*enabled {
		t.Skip("requires -packages; run make packages-test")
	}
	checkout, err := filepath.Abs("../..")
	assert.OK(t, err)
	dist := buildPackages(t, checkout, runtime.GOOS+"/"+runtime.GOARCH)
	archive := globOne(t, dist, "*.tar.gz")
	deb := globOne(t, dist, "*.deb")
	t.Run("archive", func(t *testing.T) { testArchive(t, archive) })
	t.Run("debian", func(t *testing.T) { testDebian(t, deb, checkout) })
	t.Run("image", func(t *testing.T) { testImage(t, archive, checkout) })
	t.Run("systemd", func(t *testing.T) { testSystemd(t, deb, checkout) })
	t.Run("arm64", func(t *testing.T) { testARM64(t, checkout) })
}

// buildPackages returns a directory with the packages for one platform.
func buildPackages(t *testing.T, checkout, platform string) string {
	t.Helper()
	dist := t.TempDir()
	build := exec.Command("go", "-C", filepath.Join(checkout, "tools", "package"), "run", ".", "-out", dist, "-platforms", platform, "-version", "test")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("package: %v\n%s", err, out)
	}
	return dist
}

// globOne returns the single file that matches pattern, or "" if there is none.
func globOne(t *testing.T, dir, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) > 1 {
		t.Fatalf("%s: got %v, %v; want at most one file", pattern, found, err)
	}
	if len(found) == 0 {
		return ""
	}
	return found[0]
}

func testArchive(t *testing.T, archive string) {
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", archive, "-C", dir, "--strip-components=1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, name := range []string{
		"share/man/man1/dynamo-serve.1", "share/bash-completion/completions/dynamo", "share/zsh/site-functions/_dynamo",
		"share/fish/vendor_completions.d/dynamo.fish", "share/doc/dynamo/README.md", "share/doc/dynamo/cluster.example.yaml", "share/doc/dynamo/LICENCES.txt",
	} {
		if s, err := os.Stat(filepath.Join(dir, name)); err != nil || s.Size() == 0 {
			t.Errorf("%s is missing or empty: %v", name, err)
		}
	}
	c := newCluster(t, "data")
	binary := filepath.Join(dir, "bin", "dynamo")
	c.smokeTest(exec.Command(binary, "up", "-f", c.File), func(int) string { return binary })
}

func testDebian(t *testing.T, deb, checkout string) {
	if missing := debianSkipReason(deb); missing != "" {
		t.Skip("SKIPPED: cannot install the Debian package: " + missing)
	}
	work := t.TempDir()
	c := newCluster(t, "/var/lib/dynamo")
	script, err := filepath.Abs("testdata/debian.sh")
	assert.OK(t, err)
	lifecycle := exec.Command("unshare", "--mount", "sh", script, work, deb, checkout, c.File)
	lifecycle.Dir = "/"
	c.smokeTest(lifecycle, func(pid int) string { return fmt.Sprintf("/proc/%d/cwd%s/root/usr/bin/dynamo", pid, work) })
}

// debianSkipReason returns why the package cannot be installed in a chroot, or "" if it can.
func debianSkipReason(deb string) string {
	switch {
	case deb == "":
		return "this is not Linux"
	case os.Geteuid() != 0:
		return "mounting the chroot requires root"
	}
	for _, name := range []string{"dpkg", "adduser", "unshare", "setpriv", "chroot"} {
		if _, err := exec.LookPath(name); err != nil {
			return err.Error()
		}
	}
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", "mount -t tmpfs tmpfs /mnt && mkdir /mnt/a /mnt/b /mnt/c && mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/a,workdir=/mnt/b /mnt/c").CombinedOutput(); err != nil {
		return fmt.Sprintf("overlay file system: %v: %s", err, bytes.TrimSpace(out))
	}
	return ""
}

// cluster is a cluster file for three nodes, which the installed "dynamo up" runs.
type cluster struct {
	*testcluster.Cluster
	t *testing.T
}

func newCluster(t *testing.T, data string) *cluster {
	t.Helper()
	const keyspaces = "keyspaces:\n  - {name: carts, conflict: resolver, resolver: 'builtin:cart'}\n"
	nodes := testcluster.Nodes(t, 3)
	for _, n := range nodes {
		n.DataDir = filepath.Join(data, n.ID)
	}
	return &cluster{testcluster.New(t, testcluster.Config{Nodes: nodes, YAML: keyspaces}), t}
}

// smokeTest starts the cluster with cmd, writes and reads values, and stops it. binary returns the
// path of the installed program, given the process ID of cmd.
func (c *cluster) smokeTest(cmd *exec.Cmd, binary func(pid int) string) {
	t := c.t
	up := testcluster.StartProcess(t, cmd)
	err := up.Poll(t.Context(), func(context.Context) error {
		if !strings.Contains(up.Output(), "is ready. Web console") {
			return errors.New("the cluster is not ready")
		}
		return nil
	})
	assert.OK(t, err)
	health := exec.Command(binary(up.Pid()), "health", "--timeout", "1m")
	for _, n := range c.Nodes {
		health.Args = append(health.Args, "--endpoint", n.URL())
	}
	if out, err := health.CombinedOutput(); err != nil || strings.Count(string(out), "is ready") != 3 {
		t.Errorf("dynamo health: %v\n%s", err, out)
	}
	c.put("n1", "default", "hello", "world")
	c.expect("n3", "default", "hello", "world")
	c.put("n1", "carts", "alice", `{"items":{"apples":3}}`)
	c.put("n2", "carts", "alice", `{"items":{"bread":1}}`)
	c.expect("n3", "carts", "alice", `{"items":{"apples":3,"bread":1}}`)
	if err := up.Stop(syscall.SIGTERM); err != nil {
		t.Errorf("stop: %v", err)
	}
}

func (c *cluster) put(id, keyspace, key, value string) {
	c.t.Helper()
	if _, err := c.Client(id).Put(c.t.Context(), keyspace, key, []byte(value), client.CallOptions{ContentType: "application/json"}); err != nil {
		c.t.Errorf("put %s/%s: %v", keyspace, key, err)
	}
}

func (c *cluster) expect(id, keyspace, key, want string) {
	c.t.Helper()
	if v := c.GetMerged(id, keyspace, key); string(v.Bytes) != want {
		c.t.Errorf("get %s/%s: got %q, want %q", keyspace, key, v.Bytes, want)
	}
}
