package resolvercmd_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
	"dynamo/internal/usercache"
	"dynamo/resolver"
)

// cachedRun runs one module, with a cache directory of its own.
type cachedRun struct {
	t           *testing.T
	module, dir string
}

func newCachedRun(t *testing.T) cachedRun {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", "")
	return cachedRun{t, constantModule(t, resolver.Response{Payload: []byte("merged")}), usercache.Dir("resolvers")}
}

// run expects the result, and no message but the duration.
func (c cachedRun) run() {
	code, out, errs := clitest.Run(c.t, "resolver", "run", c.module, "testdata/one", "testdata/two")
	if code != 0 || out != "merged" || strings.Count(strings.TrimSpace(errs), "\n") > 0 {
		c.t.Errorf("exit %d, %q, %q", code, out, errs)
	}
}

// entry returns the only file of the cache.
func (c cachedRun) entry() (path string, _ fs.FileInfo) {
	c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(c.dir, "*"))
	if err != nil || len(paths) != 1 {
		c.t.Fatalf("the cache has %v, want one file: %v", paths, err)
	}
	info, err := os.Stat(paths[0])
	assert.OK(c.t, err)
	return paths[0], info
}

func TestCommandsShareMachineCode(t *testing.T) {
	c := newCachedRun(t)
	var commands sync.WaitGroup
	for range 8 {
		commands.Go(c.run)
	}
	commands.Wait()
	_, first := c.entry()
	c.run()
	if _, later := c.entry(); !os.SameFile(first, later) {
		t.Error("the module was compiled again")
	}
}

func TestMachineCodeIsBounded(t *testing.T) {
	c := newCachedRun(t)
	old := filepath.Join(c.dir, strings.Repeat("0", 64)+".code")
	assert.OK(t, os.WriteFile(old, nil, 0o600))
	assert.OK(t, os.Truncate(old, 512<<20))
	assert.OK(t, os.Chtimes(old, time.Time{}, time.Unix(1e9, 0)))
	c.run()
	if path, _ := c.entry(); path == old {
		t.Error("the old entry has stayed")
	}
}

// A damaged entry is replaced, unless its directory must not be used.
func TestUnusableMachineCode(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(dir string) error
		isUsed bool
	}{
		{"only damaged", func(string) error { return nil }, true},
		{"read-only", func(dir string) error { return os.Chmod(dir, 0o500) }, false},
		{"writable for the group", func(dir string) error { return os.Chmod(dir, 0o770) }, false},
		{"parent writable for all", func(dir string) error { return os.Chmod(filepath.Dir(dir), 0o707) }, false},
		{"of another user", func(dir string) error { return os.Chown(dir, os.Geteuid()+1, -1) }, false},
		{"parent of another user", func(dir string) error { return os.Chown(filepath.Dir(dir), os.Geteuid()+1, -1) }, false},
		{"no home", func(string) error { return os.Setenv("HOME", "") }, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCachedRun(t)
			c.run()
			path, intact := c.entry()
			assert.OK(t, os.Truncate(path, intact.Size()-1))
			if err := test.change(c.dir); err != nil {
				t.Skipf("needs root: %v", err)
			}
			t.Cleanup(func() { assert.OK(t, os.Chmod(c.dir, 0o700)) })
			c.run()
			if _, now := c.entry(); (now.Size() == intact.Size()) != test.isUsed {
				t.Errorf("the entry has %d of %d bytes", now.Size(), intact.Size())
			}
		})
	}
}
