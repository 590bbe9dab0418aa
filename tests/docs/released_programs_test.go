package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
)

// TestReleasedProgramsCompile compiles the Go programs in the manual of the previous release. Their
// copies in testdata/released are named after their pages, and change only with a release.
func TestReleasedProgramsCompile(t *testing.T) {
	programs, err := filepath.Glob("testdata/released/*.go.txt")
	assert.OK(t, err)
	if len(programs) == 0 {
		t.Fatal("testdata/released has no programs")
	}
	for _, program := range programs {
		t.Run(filepath.Base(program), func(t *testing.T) {
			source, err := os.ReadFile(program)
			assert.OK(t, err)
			dir := t.TempDir()
			main := filepath.Join(dir, "main.go")
			assert.OK(t, os.WriteFile(main, source, 0o600))
			// A resolver embeds its samples.
			assert.OK(t, os.Mkdir(filepath.Join(dir, "samples"), 0o700))
			assert.OK(t, os.WriteFile(filepath.Join(dir, "samples", "base.json"), []byte("{}"), 0o600))
			// Unlike "go build", this does not spend seconds on linking.
			if out, err := exec.CommandContext(t.Context(), "go", "list", "-export", main).CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
