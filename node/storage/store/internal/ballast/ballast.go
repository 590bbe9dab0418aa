// Package ballast keeps files whose space the store can use once the disk is full.
package ballast

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"

	"dynamo/node/storage/disk"
)

const (
	// The main ballast file takes at most MaxBytes bytes and at most 1/DiskShare of the disk.
	MaxBytes  = 64 << 20
	DiskShare = 128
	// Name is that of the main file.
	Name = "ballast"
	// There are smallBallasts more files. Each has 1/smallBallastShare of the size of the main file, and
	// at least minSmallBallast bytes.
	smallBallasts     = 8
	smallBallastShare = 16
	minSmallBallast   = 64 << 10
)

// Ballast is disk space that other programs cannot take, in preallocated files.
//
// The main file is released when space is critically low, so that checkpoints and compactions can
// still run. The program that has filled the disk may take that space too. The small files are
// therefore released one at a time, and only for a write that must not fail. With them, a node can
// store its metadata, stop and start on a disk that stays full.
type Ballast struct {
	fs  disk.FS
	dir string
	log *slog.Logger
	// free returns the free space of the file system.
	free func() (int64, error)
	// files has the main file first.
	files [1 + smallBallasts]file
	// owed means that the main file was released, so its size is deducted from the free space.
	owed atomic.Bool
	// mu is held while a file is created or removed. failed means that creating one has failed for
	// another reason than a full disk.
	mu struct {
		sync.Mutex
		failed bool
	}
}

type file struct {
	name  string
	bytes int64
	held  atomic.Bool
	// fresh means that this process has allocated the file. It is guarded by Ballast.mu.
	fresh bool
}

// Init finds the files of an earlier process in dir. free must return the free space of the file system.
func (b *Ballast) Init(fsys disk.FS, dir string, mainBytes int64, free func() (int64, error), log *slog.Logger) {
	b.fs, b.dir, b.free, b.log = fsys, dir, free, log
	for i := range b.files {
		f := &b.files[i]
		f.name = Name
		f.bytes = mainBytes
		if i > 0 {
			f.name = fmt.Sprintf("%s.%d", Name, i)
			f.bytes = max(mainBytes/smallBallastShare, minSmallBallast)
		}
		_, err := fsys.Stat(b.path(f))
		f.held.Store(err == nil)
	}
}

func (b *Ballast) path(f *file) string { return b.fs.PathJoin(b.dir, f.name) }

func (b *Ballast) main() *file { return &b.files[0] }

// MainBytes returns the size of the main file, whether or not it is on the disk.
func (b *Ballast) MainBytes() int64 { return b.main().bytes }

// IsHeld reports whether the main file is on the disk.
func (b *Ballast) IsHeld() bool { return b.main().held.Load() }

// IsOwed reports whether the main file was released, and has not been allocated again.
func (b *Ballast) IsOwed() bool { return b.owed.Load() }

// SmallHeld returns the number of small files on the disk.
func (b *Ballast) SmallHeld() (n int) {
	for i := 1; i < len(b.files); i++ {
		if b.files[i].held.Load() {
			n++
		}
	}
	return n
}

// ReleaseMain removes the main file, and reports whether there was one.
func (b *Ballast) ReleaseMain() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.remove(b.main()) {
		return false
	}
	b.owed.Store(true)
	return true
}

// ReleaseSmall removes one small file to make room for a write of n bytes, and reports whether it did. The last
// keep files are not available. If the available ones together are too small for the write, it removes none.
func (b *Ballast) ReleaseSmall(n, keep int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if int64(b.SmallHeld()-keep)*b.files[1].bytes <= int64(n) {
		return false
	}
	for i := len(b.files) - 1; i > 0; i-- {
		if b.remove(&b.files[i]) {
			return true
		}
	}
	return false
}

// remove reports whether it has removed f. The caller must hold mu.
func (b *Ballast) remove(f *file) bool {
	if !f.held.Load() {
		return false
	}
	if err := b.fs.Remove(b.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.log.Error("failed to remove the ballast file", "path", b.path(f), "err", err)
		return false
	}
	f.held.Store(false)
	return true
}

// Allocate creates the missing files, as far as minFree bytes stay free. With renew, it also allocates
// the files of an earlier process again, because they may be sparse in a copied directory.
func (b *Ballast) Allocate(minFree int64, renew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.files) - 1; i >= 0 && !b.mu.failed; i-- {
		f := &b.files[i]
		allocated := f.held.Load() && (f.fresh || !renew)
		if f.bytes == 0 || allocated {
			continue
		}
		if free, err := b.free(); err != nil || free < minFree+f.bytes {
			return
		}
		if err := disk.Allocate(b.fs, b.dir, f.name, f.bytes, b.free); err != nil {
			b.mu.failed = !disk.NoSpace(err)
			if b.mu.failed {
				b.log.Warn("failed to create the ballast file: a full disk may stop this node", "path", b.path(f), "err", err)
			}
			return
		}
		f.held.Store(true)
		f.fresh = true
		if f == b.main() {
			b.owed.Store(false)
		}
	}
}
