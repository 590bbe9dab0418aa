package packages

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"
)

// testImage runs the cluster of compose.yaml under Podman.
func testImage(t *testing.T, archive, checkout string) {
	need(t, "podman", "crun", "docker-compose", "ip", "iptables")
	runChecks(t, "unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"bash", "testdata/image.sh", t.TempDir(), checkout, archive)
}

// testSystemd runs a cluster from the Debian package in a virtual machine.
func testSystemd(t *testing.T, deb, checkout string) {
	need(t, "qemu-system-x86_64", "mmdebstrap", "mkfs.ext4")
	runChecks(t, "sh", "testdata/vm.sh", t.TempDir(), checkout, deb)
}

// testARM64 runs a cluster from the archive for arm64 in a virtual machine.
func testARM64(t *testing.T, checkout string) {
	need(t, "qemu-system-aarch64", "mmdebstrap", "cpio")
	archive := globOne(t, buildPackages(t, checkout, "linux/arm64"), "*.tar.gz")
	runChecks(t, "sh", "testdata/vm.sh", t.TempDir(), checkout, archive)
}

// need skips the test unless this machine has the programs, and can create namespaces.
func need(t *testing.T, programs ...string) {
	t.Helper()
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skipf("SKIPPED: %s needs Linux on amd64", t.Name())
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIPPED: %s needs %s; see docs/internals/ci.md", t.Name(), program)
		}
	}
	if os.Geteuid() != 0 || exec.Command("unshare", "--net", "--mount", "true").Run() != nil {
		t.Skipf("SKIPPED: %s needs root and namespaces", t.Name())
	}
}

// runChecks runs a script, which must report that it has reached its end. The exit status is not
// enough, because that of QEMU does not depend on the guest.
func runChecks(t *testing.T, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Minute
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("all checks passed")) {
		t.Errorf("the checks did not pass (exit error: %v):\n%s", err, out)
	}
}
