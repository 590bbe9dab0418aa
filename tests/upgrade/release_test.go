package upgrade_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// The commits of earlier releases.
const (
	release02 = "38bd0510cbc4"
	release03 = "b6a71893b869"
	release04 = "d20be2e85333"
	release05 = "fd55dd2eae13"
)

var previousFlag = flag.String("upgrade.from", "", "binary of release 0.4; by default it is built from the git history")

var builder testcluster.Builder

func TestMain(m *testing.M) {
	defer builder.Remove()
	m.Run()
}

// releaseBinary returns the binary of an earlier release. It builds each release once, and keeps it in
// the user's cache directory.
func releaseBinary(t *testing.T, commit string) string {
	if testing.Short() {
		t.Skip("skipped in short mode: builds an earlier release")
	}
	if commit == release04 && *previousFlag != "" {
		return *previousFlag
	}
	cache, err := os.UserCacheDir()
	assert.OK(t, err)
	dir := filepath.Join(cache, "dynamo-releases", commit+"-"+runtime.GOARCH)
	binary := filepath.Join(dir, "dynamo")
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("commit %s is not in the history: run git fetch --unshallow", commit)
	}
	// The binary gets its name only when it is complete, because a run may be interrupted or concurrent.
	assert.OK(t, os.MkdirAll(dir, 0o755))
	sources, err := os.MkdirTemp(dir, "sources-")
	assert.OK(t, err)
	defer os.RemoveAll(sources)
	archive := filepath.Join(sources, "sources.tar")
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "-o", archive, commit},
		{"tar", "-xf", archive, "-C", sources},
		{"go", "build", "-C", sources, "-buildvcs=false", "-ldflags=-s -w", "./cmd/dynamo"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	assert.OK(t, os.Rename(filepath.Join(sources, "dynamo"), binary))
	return binary
}
