package background

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// Use is a purpose of disk space that can be postponed.
type Use int

// The values of Use.
const (
	// Flush is a table that takes over writes from the journal.
	Flush Use = iota
	// Compaction is a table that replaces others.
	Compaction
	// Padding is space that a file takes ahead of its writes, to make them faster.
	Padding
)

// Space decides who may use the last free space of a disk.
type Space interface {
	// Claim returns an error if n more bytes must not be written for this purpose.
	Claim(u Use, n int) error
	// Retry calls write, which needs n bytes, until it succeeds or fails for another reason than a
	// full disk. It may give up and return that error.
	Retry(n int, write func() error) error
}

// manifestAheadBytes is the space that is allocated beyond the end of the manifest. While a write of
// the manifest waits, so does DB.Metrics.
const manifestAheadBytes = 32 << 10

// flushCategory is the category of the tables that a flush creates.
const flushCategory vfs.DiskWriteCategory = "pebble-memtable-flush"

// SpaceFS is a file system that submits writes to a Space. A failed write of a table is harmless, so
// tables have to claim their space. A failed write of the journal or the manifest would be fatal, so
// those are retried. Syncs are never retried, because a failed sync may have dropped data.
type SpaceFS struct {
	vfs.FS
	Space Space
}

// Create implements vfs.FS.
func (s SpaceFS) Create(name string, c vfs.DiskWriteCategory) (f vfs.File, err error) {
	if strings.HasSuffix(name, ".sst") {
		return s.createTable(name, c)
	}
	err = s.Space.Retry(0, func() (err error) {
		f, err = s.FS.Create(name, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	switch base := s.PathBase(name); {
	case strings.HasPrefix(base, "MANIFEST-"):
		return &manifestFile{retriedFile: retriedFile{f, s.Space}}, nil
	case strings.TrimLeft(base, "0123456789") == ".log":
		return unusedLog{f}, nil
	}
	return retriedFile{f, s.Space}, nil
}

func (s SpaceFS) createTable(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	use := Compaction
	if c == flushCategory {
		use = Flush
	}
	f, err := s.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return tableFile{f, s.Space, use}, nil
}

// ReuseForWrite implements vfs.FS.
func (s SpaceFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (f vfs.File, err error) {
	err = s.Space.Retry(0, func() (err error) {
		f, err = s.FS.ReuseForWrite(from, to, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	return retriedFile{f, s.Space}, nil
}

// Unwrap implements vfs.FS.
func (s SpaceFS) Unwrap() vfs.FS { return s.FS }

type tableFile struct {
	vfs.File
	space Space
	use   Use
}

func (f tableFile) Write(b []byte) (int, error) {
	if err := f.space.Claim(f.use, len(b)); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

type retriedFile struct {
	vfs.File
	space Space
}

// Write continues after the bytes that an earlier attempt has written.
func (f retriedFile) Write(b []byte) (int, error) {
	first, err := f.File.Write(b)
	if !disk.NoSpace(err) {
		return first, err
	}
	written := first // declared here, because the closure moves it to the heap
	err = f.space.Retry(len(b)-first, func() error {
		n, err := f.File.Write(b[written:])
		written += n
		return err
	})
	return written, err
}

// WriteAt is how the journal extends a file with zeros.
func (f retriedFile) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.space.Claim(Padding, len(b)); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, offset)
}

type manifestFile struct {
	retriedFile
	size, allocated int64
}

func (f *manifestFile) Write(b []byte) (int, error) {
	n, err := f.retriedFile.Write(b)
	f.size += int64(n)
	const step = 2 * manifestAheadBytes
	needsPadding := err == nil && f.allocated < f.size+manifestAheadBytes
	if needsPadding && f.space.Claim(Padding, step) == nil && f.Preallocate(f.size, step) == nil {
		f.allocated = f.size + step
	}
	return n, err
}

// unusedLog is pebble's own write-ahead log, which gets only a trailer when the database is closed.
type unusedLog struct{ vfs.File }

// Preallocate does nothing. Pebble would take the size of a memtable for the trailer.
func (unusedLog) Preallocate(_, _ int64) error { return nil }
