package disk

import (
	"errors"
	"io"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reservedFDs is the number of file descriptors held in reserve.
const reservedFDs = 16

// ReservedFDFS is a file system with a reserve of file descriptors. If connections exhaust the process's
// limit, it releases reserved descriptors, because failing to open a log is fatal for the database.
// It must be closed.
type ReservedFDFS struct {
	FS
	dir string
	mu  struct {
		sync.Mutex
		files  []io.Closer
		closed bool
	}
}

// NewReservedFDFS wraps fs. It reserves descriptors by opening dir, which must not be removed.
func NewReservedFDFS(fs FS, dir string) *ReservedFDFS {
	s := &ReservedFDFS{FS: fs, dir: dir}
	for s.reserveOne() {
	}
	return s
}

// reserveOne reserves a descriptor. It returns false if the reserve is full or none is available.
func (s *ReservedFDFS) reserveOne() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.files) == reservedFDs || s.mu.closed {
		return false
	}
	f, err := s.FS.OpenDir(s.dir)
	if err != nil {
		return false // retried after the next successful open
	}
	s.mu.files = append(s.mu.files, f)
	return true
}

// releaseOne closes a reserved descriptor, or returns false if there is none.
func (s *ReservedFDFS) releaseOne() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.mu.files) - 1
	if last < 0 {
		return false
	}
	_ = s.mu.files[last].Close() // nothing was written to it
	s.mu.files = s.mu.files[:last]
	return true
}

// Close releases the reserve. The file system remains usable.
func (s *ReservedFDFS) Close() {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	for s.releaseOne() {
	}
}

// TooManyFiles reports whether err indicates that the process or system is out of file descriptors.
func TooManyFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// openWithReserve calls open, releasing reserved descriptors as needed. It loops because another
// goroutine may take a released descriptor first.
func openWithReserve[T any](s *ReservedFDFS, open func() (T, error)) (T, error) {
	for {
		f, err := open()
		if err == nil {
			s.reserveOne()
		}
		if !TooManyFiles(err) || !s.releaseOne() {
			return f, err
		}
	}
}

// Create implements FS.
func (s *ReservedFDFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return openWithReserve(s, func() (vfs.File, error) { return s.FS.Create(name, c) })
}

// Open implements FS.
func (s *ReservedFDFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(s, func() (vfs.File, error) { return s.FS.Open(name, opts...) })
}

// OpenReadWrite implements FS.
func (s *ReservedFDFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(s, func() (vfs.File, error) { return s.FS.OpenReadWrite(name, c, opts...) })
}

// OpenDir implements FS.
func (s *ReservedFDFS) OpenDir(name string) (vfs.File, error) {
	return openWithReserve(s, func() (vfs.File, error) { return s.FS.OpenDir(name) })
}

// ReuseForWrite implements FS.
func (s *ReservedFDFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.ReuseForWrite(from, to, c)
	if TooManyFiles(err) { // the rename succeeded and the open failed
		return s.OpenReadWrite(to, c)
	}
	return f, err
}

// List implements FS.
func (s *ReservedFDFS) List(dir string) ([]string, error) {
	return openWithReserve(s, func() ([]string, error) { return s.FS.List(dir) })
}

// Unwrap implements FS.
func (s *ReservedFDFS) Unwrap() vfs.FS { return s.FS }
