package authors

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// bug is a small change of the right resolver in testdata.
type bug struct {
	name string
	// loss is part of the message with which the upload and a merge are refused. So is a PUT, unless the function returns early.
	loss string
	// warning is part of the upload's warning. The check cannot find a bug that has neither.
	warning string
	// isQuick selects the bug for a short run.
	isQuick bool
}

func bugs() []bug {
	return []bug{
		{name: "none", isQuick: true},
		{name: "forgets-field", loss: "owner was", isQuick: true},
		{name: "forgets-flag", loss: "done was"},
		{name: "forgets-nested-field", loss: "style.color was"},
		{name: "forgets-field-of-element", loss: "items[].note was", isQuick: true},
		{name: "rounds-id", loss: "account was 123456789 and is 123456792"},
		{name: "cuts-text", loss: `and is "Plan the trip to"`},
		{name: "map-removal-returns", warning: "a removal of labels.team", isQuick: true},
		{name: "list-removal-returns", warning: "a removal from tags"},
		{name: "map-addition-lost", warning: "an addition of labels.team"},
		{name: "list-addition-lost", warning: "an addition to tags"},
		{name: "list-repeats", warning: "repeats elements of tags"},
		{name: "newer-overwrites", warning: "a change of title"},
		{name: "count-ignores-base", warning: "gold was 7 and is 14"},
		{name: "count-has-wrong-sign", warning: "a change of gold"},
		{name: "count-wraps", warning: "gold wraps around"},
		{name: "equal-changes-count-once", warning: "two equal changes count only once"},
		{name: "count-is-overwritten"},
		{name: "older-wins"},
		{name: "total-is-stale"},
		{name: "cleared-text-returns"},
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	assert.OK(t, err)
	return strings.TrimSpace(string(b))
}

func TestBugsInJavaScript(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	script := fmt.Sprintf("%s\nexport const samples = [%s, %s]\n", readFile(t, "merge.js"), readFile(t, "samples/1.json"), readFile(t, "samples/2.json"))
	testBugs(t, engine(t), func(bug string, returnsEarly bool) string {
		return fmt.Sprintf("%sconst bug = %q, returnsEarly = %t", script, bug, returnsEarly)
	})
}

func TestBugsInGo(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	file := filepath.Join(t.TempDir(), "resolver.wasm")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildmode=c-shared", "-ldflags=-s", "-o", file, "./testdata")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	code, err := os.ReadFile(file)
	assert.OK(t, err)
	testBugs(t, code, func(bug string, returnsEarly bool) string { return fmt.Sprintf("%s %t", bug, returnsEarly) })
}

func testBugs(t *testing.T, code []byte, configure func(bug string, returnsEarly bool) string) {
	// The sides change every object, so each function runs. The item that neither changes keeps its note in any case.
	base := strings.Replace(readFile(t, "samples/1.json"), `}],"total":2`, `},{"id":"b","qty":1,"note":"big"}],"total":3`, 1)
	older := strings.NewReplacer(`"size":2`, `"size":4`, `"qty":2`, `"qty":4`, `"total":3`, `"total":5`).Replace(base)
	newer := strings.NewReplacer(`"size":2`, `"size":5`, `"qty":2`, `"qty":5`, `"total":3`, `"total":6`).Replace(base)
	r := newRuntime(t)
	for _, b := range bugs() {
		for _, returnsEarly := range []bool{false, true} {
			if testing.Short() && (!b.isQuick || !returnsEarly) {
				continue
			}
			t.Run(fmt.Sprintf("%s/returnsEarly=%t", b.name, returnsEarly), func(st *testing.T) {
				s := load(st, r, code, configure(b.name, returnsEarly))
				refusal, warnings := s.checkUpload()
				s.expect("upload", refusal, b.loss)
				s.expect("warnings", warnings, b.warning)
				if returnsEarly {
					s.expect("PUT", s.checkPut(base), "")
				} else {
					s.expect("PUT", s.checkPut(base), b.loss)
				}
				s.expect("merge", s.checkMerge(base, older, newer), b.loss)
			})
		}
	}
}
