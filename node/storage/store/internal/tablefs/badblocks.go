// Package tablefs wraps the file system through which pebble reads its tables, to notice bad blocks and reads that hang.
package tablefs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// maxProbedTables bounds the reads that tell a bad block from a failed disk.
const maxProbedTables = 4

// ErrDiskFailed is wrapped by the I/O errors of a disk on which other operations fail too.
var ErrDiskFailed = errors.New("the whole disk is failing")

// BadBlocks reports an unreadable block of a table as corruption, so that it is repaired like a wrong
// checksum. A bad sector never returns wrong bytes, nor does a file system with checksums.
//
// A repair gives up the contents of such blocks. So an error counts only if it repeats while the rest
// of the disk works.
//
// It also verifies the checksums of large blocks; see checksum.go.
type BadBlocks struct{ disk.FS }

// Unwrap returns the file system below.
func (b BadBlocks) Unwrap() disk.FS { return b.FS }

// Open opens a file, and checks its reads if it is a table.
func (b BadBlocks) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(path, options...)
	if !IsTable(path) {
		return f, err
	}
	if disk.IOError(err) {
		err = b.retry(path, err, func() (err error) {
			f, err = b.FS.Open(path, options...)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	return &badBlockFile{f, b, path}, nil
}

// IsTable reports whether a file is a table.
func IsTable(name string) bool { return strings.HasSuffix(name, ".sst") }

type badBlockFile struct {
	vfs.File
	fs   BadBlocks
	path string
}

func (f *badBlockFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if disk.IOError(err) {
		n, err = f.retry(p, offset, err)
	}
	if err != nil {
		return n, err
	}
	return n, verifyLargeBlock(p, offset)
}

// retry is separate from ReadAt, whose results would otherwise escape to the heap.
func (f *badBlockFile) retry(p []byte, offset int64, cause error) (n int, err error) {
	err = f.fs.retry(f.path, cause, func() (err error) {
		n, err = f.File.ReadAt(p, offset)
		return err
	})
	return n, err
}

// retry repeats an operation on a table that has failed with an I/O error, and classifies the result.
// It probes the disk first, so that an outage that ends meanwhile is not taken for a bad block.
func (b BadBlocks) retry(path string, cause error, op func() error) error {
	if dir := b.PathDir(path); !b.readable(dir) || !b.writable(dir) {
		return fmt.Errorf("%w: %w", ErrDiskFailed, cause)
	}
	err := op()
	if disk.IOError(err) {
		return fmt.Errorf("%w: unreadable block: %w", pebble.ErrCorruption, err)
	}
	return err
}

// readable reports whether the start of any table can be read.
func (b BadBlocks) readable(dir string) bool {
	names, _ := b.List(dir) // empty after an error
	names = slices.DeleteFunc(names, func(name string) bool { return !IsTable(name) })
	return slices.ContainsFunc(names[:min(len(names), maxProbedTables)], func(name string) bool {
		f, err := b.FS.Open(b.PathJoin(dir, name))
		if err != nil {
			return false
		}
		_, err = f.ReadAt(make([]byte, 1), 0)
		return errors.Join(err, f.Close()) == nil
	})
}

// writable reports whether a sync reaches the disk. The page cache may answer reads without it.
func (b BadBlocks) writable(dir string) bool {
	err := WriteProbe(b.FS, dir)
	return !disk.IOError(err) && !errors.Is(err, syscall.EROFS)
}

// WriteProbe creates, syncs and removes an empty file.
func WriteProbe(fsys disk.FS, dir string) error {
	probe := fsys.PathJoin(dir, "write-probe")
	f, err := fsys.Create(probe, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), fsys.Remove(probe))
}
