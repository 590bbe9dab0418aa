package store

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

// errDiskFailed is wrapped by the I/O errors of a disk on which other operations fail too.
var errDiskFailed = errors.New("the whole disk is failing")

// diskAdvice follows the text of an I/O error that the store cannot repair.
const diskAdvice = "check the kernel log, and replace the disk if the error persists"

// badBlockFS reports an unreadable block of a table as corruption, so that it is repaired like a wrong
// checksum. A bad sector never returns wrong bytes, nor does a file system with checksums.
//
// A repair gives up the contents of such blocks. So an error counts only if it repeats while the rest
// of the disk works.
//
// It also verifies the checksums of large blocks; see checksum.go.
type badBlockFS struct{ FS }

func (b badBlockFS) Unwrap() FS { return b.FS }

func (b badBlockFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(path, options...)
	if !isTable(path) {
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

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

type badBlockFile struct {
	vfs.File
	fs   badBlockFS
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
func (b badBlockFS) retry(path string, cause error, op func() error) error {
	if dir := b.PathDir(path); !b.readable(dir) || !b.writable(dir) {
		return fmt.Errorf("%w: %w", errDiskFailed, cause)
	}
	err := op()
	if disk.IOError(err) {
		return fmt.Errorf("%w: unreadable block: %w", pebble.ErrCorruption, err)
	}
	return err
}

// readable reports whether the start of any table can be read.
func (b badBlockFS) readable(dir string) bool {
	names, _ := b.List(dir) // empty after an error
	names = slices.DeleteFunc(names, func(name string) bool { return !isTable(name) })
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
func (b badBlockFS) writable(dir string) bool {
	err := writeProbe(b.FS, dir)
	return !disk.IOError(err) && !errors.Is(err, syscall.EROFS)
}

// withDiskAdvice adds advice to an I/O error.
func withDiskAdvice(err error) error {
	if !disk.IOError(err) || errors.Is(err, ErrNeedsRepair) {
		return err
	}
	return fmt.Errorf("%w; %s", err, diskAdvice)
}
