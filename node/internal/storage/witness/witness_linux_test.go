package witness

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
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

func TestLoadReturnsTheLastValue(t *testing.T) {
	d := Dir(filepath.Join(memoryDir(t), "values"))
	if got := d.Load("a"); got != nil {
		t.Errorf("got %q before the first Save", got)
	}
	for _, value := range []string{"one", "two"} {
		assert.OK(t, d.Save("a", []byte(value)))
		assert.OK(t, d.Save("../b", []byte("other")))
		if got := d.Load("a"); string(got) != value {
			t.Errorf("got %q, want %q", got, value)
		}
	}

	// systemd removes a user's files in /dev/shm at logout.
	assert.OK(t, os.RemoveAll(string(d)))
	assert.OK(t, d.Save("a", []byte("new")))
	if got := d.Load("a"); string(got) != "new" {
		t.Errorf("got %q after the directory was removed", got)
	}
}

func TestUnsafeDirectoryKeepsNothing(t *testing.T) {
	parent := memoryDir(t)
	shared, link := filepath.Join(parent, "shared"), filepath.Join(parent, "link")
	assert.OK(t, Dir(shared).Save("a", []byte("old")))
	assert.OK(t, os.Chmod(shared, 0o777))
	assert.OK(t, os.Symlink(parent, link))
	for _, dir := range []string{shared, link, filepath.Join(parent, "missing", "parent")} {
		assert.OK(t, Dir(dir).Save("a", []byte("new")))
		if got := Dir(dir).Load("a"); got != nil {
			t.Errorf("%s: got %q, want nothing", dir, got)
		}
	}
}
