package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
)

func TestFindsRareFailure(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	o := options{packages: []string{"./testdata/flaky"}, pattern: ".", budget: time.Hour, maxRuns: 50, busyLoops: 1, parallel: 1}
	var out strings.Builder
	if err := run(t.Context(), o, &out); err == nil {
		t.Error("the search has passed")
	}
	files, err := os.ReadDir(tmp)
	assert.OK(t, err)
	if len(files) != 1 {
		t.Fatalf("the search has left %v, want one log", files)
	}
	log, err := os.ReadFile(filepath.Join(tmp, files[0].Name()))
	assert.OK(t, err)

	got := out.String() + string(log)
	for _, want := range []string{
		"TestFlaky failed 1 of 16 runs", "2 tests, 1 ran 50x, 1 ran 16x", files[0].Name(),
		"GOMAXPROCS=8 RAPID_SEED=", "the fourth run with 8 threads fails",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func TestSlowTestsAreNotRepeated(t *testing.T) {
	all := results{}
	all.add(`--- PASS: TestFast (0.00s)
--- PASS: TestSlow (1.50s)
--- SKIP: TestSkipped (0.00s)
    --- PASS: TestSkipped/a (0.00s)
--- PASS: TestSequential (0.80s)
    --- PASS: TestSequential/a (0.80s)
        --- PASS: TestSequential/a/b (0.80s)
--- PASS: TestParallel (0.00s)
    --- PASS: TestParallel/a (0.80s)
    --- PASS: TestParallel/b (0.80s)
`)
	if got, want := all.patternWithin(time.Second), "^(TestFast|TestSequential)$"; got != want {
		t.Errorf("pattern = %s, want %s", got, want)
	}
}
