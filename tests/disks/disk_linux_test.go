// Package disks runs nodes on real file systems whose disks lose power or hang. "make disks" runs it.
package disks

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var enabled = flag.Bool("disks", false, "run the tests, which need root and loop devices")

// binaryVariable has the path of the dynamo binary in the process that runs in a mount namespace of its own.
const binaryVariable = "DISKS_TEST_BINARY"

// The ioctl requests of linux/fs.h, which ext4 and XFS share.
const (
	freezeRequest   = 0xC0045877
	thawRequest     = 0xC0045878
	shutdownRequest = 0x8004587D
	// withoutFlush makes a shutdown discard everything that is not on the disk yet.
	withoutFlush = 2
)

// inOwnNamespace runs the calling test again in a private mount namespace, so that no other process sees its mounts,
// and they end with it. In that process it calls test.
func inOwnNamespace(t *testing.T, test func(binary string)) {
	if binary := os.Getenv(binaryVariable); binary != "" {
		test(binary)
		return
	}
	if !*enabled {
		t.Skip(`needs -disks; run "make disks"`)
	}
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: tests on real disks need root")
	}
	if err := inNewNamespace(exec.Command("losetup", "--find")).Run(); err != nil {
		t.Skipf("SKIPPED: tests on real disks need mount namespaces, losetup and a free loop device: %v", err)
	}
	var builder testcluster.Builder
	defer builder.Remove()
	cmd := inNewNamespace(exec.Command(os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$", fmt.Sprint("-disks.rounds=", *rounds)))
	cmd.Env = append(os.Environ(), binaryVariable+"="+builder.Binary(t))
	out, err := cmd.CombinedOutput()
	t.Logf("in the namespace:\n%s", out)
	assert.OK(t, err)
}

func inNewNamespace(cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // Go also makes all mounts private
	return cmd
}

// disk is a file system in an image, which lies in a second file system. The page cache of the outer one plays the
// write cache of a disk: the inner one must flush it to make a write durable.
type disk struct {
	t *testing.T
	// dir and outerDir are the mount points of image and outerImage.
	dir, image           string
	outerDir, outerImage string
	isHung               bool
}

// newDisk mounts a new file system of a kind, such as ext4. It is unmounted when the test ends.
func newDisk(t *testing.T, kind string) *disk {
	for _, program := range []string{"mkfs.ext4", "mkfs." + kind} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIPPED: tests on %s need %s", kind, program)
		}
	}
	root := t.TempDir()
	d := &disk{t: t, dir: filepath.Join(root, "inner"), outerDir: filepath.Join(root, "outer"), outerImage: filepath.Join(root, "outer.img")}
	d.image = filepath.Join(d.outerDir, "inner.img")
	d.run("mkdir", d.dir, d.outerDir)
	t.Cleanup(d.unmount)
	d.run("truncate", "--size=1300M", d.outerImage)
	d.run("mkfs.ext4", "-q", "-b4096", "-Elazy_journal_init", d.outerImage)
	d.run("mount", "-oloop,noinit_itable", d.outerImage, d.outerDir)
	d.run("truncate", "--size=900M", d.image)
	d.run("mkfs."+kind, "-q", d.image)
	d.run("sync", d.image)
	if out, err := exec.Command("mount", "-oloop", d.image, d.dir).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: this kernel does not mount %s: %s", kind, out)
	}
	return d
}

func (d *disk) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
}

// control sends an ioctl request to the outer file system.
func (d *disk) control(request uint, argument int) {
	d.t.Helper()
	if !isMountPoint(d.outerDir) { // the request would stop the file system of the machine
		d.t.Fatalf("%s is not mounted", d.outerDir)
	}
	f, err := os.Open(d.outerDir)
	assert.OK(d.t, err)
	defer f.Close()
	assert.OK(d.t, unix.IoctlSetPointerInt(int(f.Fd()), request, argument))
}

func isMountPoint(dir string) bool {
	var own, parent unix.Stat_t
	return unix.Stat(dir, &own) == nil && unix.Stat(filepath.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}

// cutPower discards the write cache. All later writes and syncs fail.
func (d *disk) cutPower() { d.control(shutdownRequest, withoutFlush) }

// powerOn mounts the disk again. No process may use it any more.
func (d *disk) powerOn() {
	d.unmount()
	d.run("mount", "-oloop,noinit_itable", d.outerImage, d.outerDir)
	d.run("mount", "-oloop", d.image, d.dir)
}

// hang makes all writes to the disk wait until resume.
func (d *disk) hang() {
	d.control(freezeRequest, 0)
	d.isHung = true
}

func (d *disk) resume() {
	if d.isHung {
		d.control(thawRequest, 0)
		d.isHung = false
	}
}

func (d *disk) unmount() {
	d.resume()
	for _, dir := range []string{d.dir, d.outerDir} {
		// The kernel detaches a loop device a moment after its file system.
		testcluster.Eventually(d.t, "unmount "+dir, func() error {
			if err := unix.Unmount(dir, 0); err != unix.EINVAL { // EINVAL: it is not mounted
				return err
			}
			return nil
		})
	}
}
