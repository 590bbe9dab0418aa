// Package docs runs the examples of the documentation as a reader types them.
package docs

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var (
	freshFlag  = flag.Bool("fresh", false, "clone the repository and run the commands of the README there; takes minutes")
	handOnFlag = flag.Bool("fresh.handon", false, "afterwards copy to this machine's Go caches, and to the working tree, what they lack")
)

// TestReadme runs the commands of README.md in their order, and compares what they print. It does so on a machine that has never seen the
// project: a new clone, no modules, no build cache, an empty home directory. Nothing that another build left behind can help there.
func TestReadme(t *testing.T) {
	if !*freshFlag {
		t.Skip("only with -fresh")
	}
	m := newMachine(t)
	readme, err := os.ReadFile(filepath.Join(m.dir, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, needed := range []string{"make build", "dynamo up", "make demo"} {
		if !strings.Contains(string(readme), needed) {
			t.Errorf("README.md does not name the command %q any more", needed)
		}
	}
	// The cluster runs in one terminal, and the other commands are typed in a second one.
	up := example{command: "bin/dynamo up", output: []string{"Ctrl-C stops all nodes."}}
	var typed []example
	for _, e := range examplesOf(string(readme)) {
		switch {
		case strings.HasSuffix(e.command, "dynamo up"):
			up = e
		case !strings.HasPrefix(e.command, "make "):
			typed = append(typed, e)
		}
	}
	if len(typed) < 5 {
		t.Fatalf("README.md has only %d examples that begin with $: %q", len(typed), typed)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Logf("only one PUT and one GET, with the binary: %v", err)
		typed = []example{
			{command: "dynamo kv put default hello world"},
			{command: "dynamo kv get default hello --endpoint http://127.0.0.1:7103", output: []string{"world"}},
		}
	}

	m.run(example{command: "make build"}, 30*time.Minute) // it downloads and compiles everything
	m.enterNetwork()
	interrupt := m.start(up)
	for _, e := range typed {
		m.run(e, time.Minute)
	}
	interrupt()
	m.run(example{command: "make demo"}, 10*time.Minute)
	if *handOnFlag {
		m.handOn()
	}
}
