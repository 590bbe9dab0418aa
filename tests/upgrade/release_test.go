package upgrade_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dynamo/tests/testcluster"
)

// The commits of earlier releases.
const (
	release02 = "38bd0510cbc4"
	release03 = "b6a71893b869"
	release04 = "d20be2e85333"
)

var previousFlag = flag.String("upgrade.from", "", "binary of release 0.4; by default it is built from the git history")

var (
	builder testcluster.Builder
	// releases is the directory for the sources and binaries of earlier releases.
	releases string
)

func TestMain(m *testing.M) {
	var err error
	if releases, err = os.MkdirTemp("", "dynamo-releases-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(releases)
	defer builder.Remove()
	m.Run()
}

// releaseBinary returns the binary of an earlier release. It builds each release once.
func releaseBinary(t *testing.T, commit string) string {
	if testing.Short() {
		t.Skip("skipped in short mode: builds an earlier release")
	}
	if commit == release04 && *previousFlag != "" {
		return *previousFlag
	}
	dir := filepath.Join(releases, commit)
	binary, archive := filepath.Join(dir, "dynamo"), dir+".tar"
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("commit %s is not in the history: run git fetch --unshallow", commit)
	}
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "--prefix", commit + "/", "-o", archive, commit},
		{"tar", "-xf", archive, "-C", releases},
		{"go", "build", "-C", dir, "-ldflags=-s -w", "-o", binary, "./cmd/dynamo"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return binary
}
