package background

import (
	"bufio"
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// tableBufferBytes is the size of the writes to a table. With only pebble's 4 KiB buffer, the
// repeated compactions of a 1 KiB record add up to about one system call per record.
const tableBufferBytes = 256 << 10

// TableFS is the file system for pebble. It intercepts the creation of tables and buffers their writes.
type TableFS struct {
	vfs.FS
	// BeforeCreate may delay or fail the creation of a table. Pebble holds no lock at that point.
	BeforeCreate func() error
	// BeforeFlush is called before BeforeCreate if the table belongs to a flush.
	BeforeFlush func()
}

// Create implements vfs.FS.
func (t TableFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(t.PathBase(name), "marker.manifest.") {
		// Pebble syncs the names of a new manifest and of the marker that points to it together. A file
		// system that reorders them could keep only the marker after a power failure.
		if err := disk.SyncDir(t.FS, t.PathDir(name)); err != nil {
			return nil, err
		}
	}
	if !strings.HasSuffix(name, ".sst") {
		return t.FS.Create(name, c)
	}
	if c == flushCategory {
		t.BeforeFlush()
	}
	if err := t.BeforeCreate(); err != nil {
		return nil, err
	}
	f, err := t.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return &bufferedFile{File: f, w: bufio.NewWriterSize(f, tableBufferBytes)}, nil
}

// Unwrap implements vfs.FS.
func (t TableFS) Unwrap() vfs.FS { return t.FS }

// bufferedFile is a file that is only written sequentially.
type bufferedFile struct {
	vfs.File
	w *bufio.Writer
}

func (f *bufferedFile) Write(b []byte) (int, error) { return f.w.Write(b) }
func (f *bufferedFile) Sync() error                 { return errors.Join(f.w.Flush(), f.File.Sync()) }

func (f *bufferedFile) SyncData() error { return errors.Join(f.w.Flush(), f.File.SyncData()) }

func (f *bufferedFile) Close() error { return errors.Join(f.w.Flush(), f.File.Close()) }

// SyncTo flushes the buffer, so that it can report a full sync. Most file systems other than ext4 have no
// partial one, and pebble syncs less often if it knows that.
func (f *bufferedFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.w.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}
