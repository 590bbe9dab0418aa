package testcluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"dynamo/internal/assert"
)

// ReleaseBinary returns the binary of an earlier commit, for a test in a subdirectory of tests. It builds
// each commit once, and keeps it in the user's cache directory. The binary has no JavaScript engine.
func ReleaseBinary(t testing.TB, commit string) string {
	return buildRelease(t, commit, false)
}

// ReleaseBinaryWithEngine is like ReleaseBinary, but includes the commit's JavaScript engine. It needs npm.
func ReleaseBinaryWithEngine(t testing.TB, commit string) string {
	return buildRelease(t, commit, true)
}

func buildRelease(t testing.TB, commit string, withEngine bool) string {
	cache, err := os.UserCacheDir()
	assert.OK(t, err)
	dir := filepath.Join(cache, "dynamo-releases", commit+"-"+runtime.GOARCH)
	binary := filepath.Join(dir, "dynamo")
	if withEngine {
		binary += "-js"
	}
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("SKIPPED: commit %s is not in the history: run git fetch --unshallow", commit)
	}
	// The binary gets its name only when it is complete, because a run may be interrupted or concurrent.
	assert.OK(t, os.MkdirAll(dir, 0o755))
	sources, err := os.MkdirTemp(dir, "sources-")
	assert.OK(t, err)
	defer os.RemoveAll(sources)
	run := func(args ...string) {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	archive := filepath.Join(sources, "sources.tar")
	run("git", "-C", "../..", "archive", "-o", archive, commit)
	run("tar", "-xf", archive, "-C", sources)
	if withEngine {
		run(filepath.Join(sources, "plugins/js/build.sh"), filepath.Join(sources, "plugins/js/module"))
	}
	run("env", "CGO_ENABLED=0", "GOGC=400", "go", "build", "-C", sources, "-buildvcs=false", "-ldflags=-s -w", "./cmd/dynamo")
	assert.OK(t, os.Rename(filepath.Join(sources, "dynamo"), binary))
	return binary
}
