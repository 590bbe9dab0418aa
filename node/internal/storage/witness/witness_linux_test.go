package witness

import (
	"os"
	"path/filepath"
	"testing"
)

func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "witness-test")
	if err != nil {
		t.Skipf("no /dev/shm: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if !isPrivateMemory(dir) {
		t.Skip("/dev/shm is not a tmpfs")
	}
	return dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLoadReturnsTheLastValue(t *testing.T) {
	d := Dir(filepath.Join(memoryDir(t), "values"))
	if got := d.Load("a"); got != nil {
		t.Errorf("got %q before the first Save", got)
	}
	for _, value := range []string{"one", "two"} {
		must(t, d.Save("a", []byte(value)))
		must(t, d.Save("../b", []byte("other")))
		if got := d.Load("a"); string(got) != value {
			t.Errorf("got %q, want %q", got, value)
		}
	}

	// systemd removes a user's files in /dev/shm at logout.
	must(t, os.RemoveAll(string(d)))
	must(t, d.Save("a", []byte("new")))
	if got := d.Load("a"); string(got) != "new" {
		t.Errorf("got %q after the directory was removed", got)
	}
}

func TestUnsafeDirectoryKeepsNothing(t *testing.T) {
	parent := memoryDir(t)
	shared, link := filepath.Join(parent, "shared"), filepath.Join(parent, "link")
	must(t, Dir(shared).Save("a", []byte("old")))
	must(t, os.Chmod(shared, 0o777))
	must(t, os.Symlink(parent, link))
	for _, dir := range []string{shared, link, filepath.Join(parent, "missing", "parent")} {
		must(t, Dir(dir).Save("a", []byte("new")))
		if got := Dir(dir).Load("a"); got != nil {
			t.Errorf("%s: got %q, want nothing", dir, got)
		}
	}
}
