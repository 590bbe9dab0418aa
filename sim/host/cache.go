package host

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// maxCachedFiles limits the simulator modules and machine code files in the cache. Each takes up to
// 160 MB.
const maxCachedFiles = 4

// prune removes all but the newest simulator files from the cache. They are rebuilt on demand.
func prune(cacheDir string) {
	type file struct {
		path     string
		modified time.Time
	}
	var files []file
	for _, pattern := range []string{"simulator-*.wasm", "wazero-*/*"} {
		paths, _ := fs.Glob(os.DirFS(cacheDir), pattern) // the patterns are valid
		for _, path := range paths {
			path = filepath.Join(cacheDir, path)
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
				files = append(files, file{path, info.ModTime()})
			}
		}
	}
	slices.SortFunc(files, func(a, b file) int { return b.modified.Compare(a.modified) })
	for _, f := range files[min(maxCachedFiles, len(files)):] {
		_ = os.Remove(f.path) // another process may have removed it
	}
}
