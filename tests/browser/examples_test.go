package browser

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"dynamo/tests/testcluster"
)

// root is the root of the repository.
const root = "../.."

// buildExample builds the command that serves an example's page.
func buildExample(t *testing.T, name string) {
	t.Helper()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("the TypeScript client needs npm")
	}
	if out, err := exec.Command("make", "-C", root, "bin/"+name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// startExample runs that command, and waits until its output contains ready.
func startExample(t *testing.T, name, binary, clusterFile, ready string) {
	t.Helper()
	cmd := exec.Command("bin/"+name, "-dynamo", binary, "-config", clusterFile)
	cmd.Dir = root
	process := testcluster.StartProcess(t, cmd)
	if err := process.Poll(t.Context(), func(context.Context) error {
		if !strings.Contains(process.Output(), ready) {
			return fmt.Errorf("it has not printed %s", ready)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}
