// Package security tests TLS, rotation and reloads with real processes.
package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var builder testcluster.Builder

func TestMain(m *testing.M) {
	defer builder.Remove()
	m.Run()
}

// cluster adds helpers whose paths are relative to the cluster's directory.
type cluster struct {
	*testcluster.Cluster
	t testing.TB
}

func newCluster(t testing.TB, nodes int, yaml string) *cluster {
	config := testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, nodes), YAML: yaml}
	return &cluster{testcluster.New(t, config), t}
}

func (c *cluster) read(name string) string {
	c.t.Helper()
	data, err := os.ReadFile(filepath.Join(c.Dir, name))
	assert.OK(c.t, err)
	return string(data)
}

// write replaces a file in place, as cp does.
func (c *cluster) write(name, text string) {
	c.t.Helper()
	assert.OK(c.t, os.WriteFile(filepath.Join(c.Dir, name), []byte(text), 0o600))
}

// run runs a command line without quoting, and checks its success and that its output contains want.
func (c *cluster) run(succeeds bool, want, line string) string {
	c.t.Helper()
	args := strings.Fields(line)
	if args[0] == "dynamo" {
		args[0] = c.Binary
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = c.Dir
	out, err := cmd.CombinedOutput()
	if (err == nil) != succeeds || !strings.Contains(string(out), want) {
		c.t.Fatalf("%s: %v, want success %t and %q in:\n%s", line, err, succeeds, want, out)
	}
	return string(out)
}

// logsAfter runs action and waits until each of the nodes has logged text once more.
func (c *cluster) logsAfter(text string, action func(), nodes ...*testcluster.Node) {
	c.t.Helper()
	offsets := make([]int, len(nodes))
	for i, n := range nodes {
		offsets[i] = len(n.Output())
	}
	action()
	for i, n := range nodes {
		waitForOutput(c.t, n.Process, offsets[i], text)
	}
}

func waitForOutput(t testing.TB, p *testcluster.Process, offset int, text string) {
	t.Helper()
	testcluster.Eventually(t, "wait for output", func() error {
		if !strings.Contains(p.Output()[offset:], text) {
			return fmt.Errorf("%q is missing", text)
		}
		return nil
	})
}
