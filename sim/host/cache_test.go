package host

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// prune keeps the newest files and unrelated files.
func TestPrune(t *testing.T) {
	dir := t.TempDir()
	old := time.Now().Add(-time.Hour)
	for i, path := range []string{"notes.txt", "wazero-v1/a", "simulator-1.wasm", "wazero-v2/b", "wazero-v2/c", "simulator-2.wasm", "wazero-v2/d"} {
		path = filepath.Join(dir, path)
		assert.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		assert.OK(t, os.WriteFile(path, nil, 0o600))
		assert.OK(t, os.Chtimes(path, time.Time{}, old.Add(time.Duration(i)*time.Minute)))
	}
	prune(dir)
	var left []string
	for _, pattern := range []string{"*.*", "wazero-*/*"} {
		paths, err := filepath.Glob(filepath.Join(dir, pattern))
		assert.OK(t, err)
		for _, path := range paths {
			left = append(left, filepath.Base(path))
		}
	}
	if want := []string{"notes.txt", "simulator-2.wasm", "b", "c", "d"}; !slices.Equal(left, want) {
		t.Errorf("remaining files are %q, want %q", left, want)
	}
}
