package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// testCommand matches a command that runs one test, and captures its package, its name and its subtest.
var testCommand = regexp.MustCompile(`(?m)^go test \./(\S+) -run (Test\w+)(?:/(\S+))?$`)

// TestGuarantees checks that each promise in docs/guarantees.md names a test, and that these tests
// exist. A command with an outdated name would pass without running anything.
func TestGuarantees(t *testing.T) {
	notPromises := []string{"Marks", "Time limits"}
	promises := 0
	for _, section := range strings.Split(read(t, "docs/guarantees.md"), "\n## ")[1:] {
		title, _, _ := strings.Cut(section, "\n")
		if slices.Contains(notPromises, title) {
			continue
		}
		promises++
		commands := testCommand.FindAllStringSubmatch(section, -1)
		if len(commands) == 0 || len(commands) != strings.Count(section, "go test ") {
			t.Errorf("%s: want one or more commands of the form %q", title, "go test ./PACKAGE -run TEST[/SUBTEST]")
		}
		for _, m := range commands {
			dir, test, subtest := m[1], m[2], m[3]
			source := packageSource(t, dir)
			if !strings.Contains(source, "\nfunc "+test+"(t *testing.T)") {
				t.Errorf("%s: %s has no test %s", title, dir, test)
			}
			if subtest != "" && !strings.Contains(source, `"`+subtest+`"`) {
				t.Errorf("%s: %s has no subtest %s", title, dir, subtest)
			}
		}
	}
	if promises < 5 {
		t.Errorf("found %d promises, want at least 5", promises)
	}
}

// packageSource returns the text of all Go files in a directory.
func packageSource(t *testing.T, dir string) string {
	t.Helper()
	files, err := fs.Glob(os.DirFS(root), path.Join(dir, "*.go"))
	assert.OK(t, err)
	var source strings.Builder
	for _, file := range files {
		source.WriteString(read(t, file))
	}
	return source.String()
}
