package tablefs

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/hang"
)

// Watched times the reads of tables.
type Watched struct {
	disk.FS
	Reads *hang.Watch
}

// Unwrap returns the file system below.
func (w Watched) Unwrap() disk.FS { return w.FS }

// Open opens a file, and times its reads if it is a table.
func (w Watched) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	if !IsTable(path) {
		return w.FS.Open(path, options...)
	}
	defer w.Reads.End(w.Reads.Begin())
	f, err := w.FS.Open(path, options...)
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.Reads}, nil
}

type watchedFile struct {
	vfs.File
	reads *hang.Watch
}

func (f *watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	defer f.reads.End(f.reads.Begin())
	return f.File.ReadAt(p, offset)
}
