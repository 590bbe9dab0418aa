package testcluster

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// recorder collects errors instead of failing the test.
type recorder struct {
	testing.TB
	errors []string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

// A crash fails the test even if the node is killed and restarted afterwards. A kill does not.
func TestUnexpectedExitIsReported(t *testing.T) {
	r := &recorder{TB: t}
	c := New(r, Config{Nodes: Nodes(t, 1)})
	n, script := c.Node("n1"), "echo crashed; exit 3"
	n.Command = func(string, ...string) *exec.Cmd { return exec.Command("sh", "-c", script) }
	c.Start()
	if err := n.WaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("WaitReady returned %v", err)
	}
	n.Kill()

	script = "exec sleep 600"
	c.Start()
	c.Close()
	if n.Running() || n.Output() != "crashed\n" {
		t.Errorf("running: %t, output: %q", n.Running(), n.Output())
	}
	if want := []string{"n1 exited unexpectedly: exit status 3"}; !slices.Equal(r.errors, want) {
		t.Errorf("reported %q, want %q", r.errors, want)
	}
}
