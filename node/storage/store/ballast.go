package store

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"dynamo/node/storage/disk"
)

const (
	// The main ballast file takes at most maxBallast bytes and at most 1/ballastShare of the disk.
	maxBallast   = 64 << 20
	ballastShare = 128
	ballastName  = "ballast"
	// There are smallBallasts more files. Each has 1/smallBallastShare of the size of the main file, and
	// at least minSmallBallast bytes.
	smallBallasts     = 8
	smallBallastShare = 16
	minSmallBallast   = 64 << 10
)

// ballast is disk space that other programs cannot take, in preallocated files.
//
// The main file is released when space is critically low, so that checkpoints and compactions can
// still run. The program that has filled the disk may take that space too. The small files are
// therefore released one at a time, and only for a write that must not fail. With them, a node can
// store its metadata, stop and start on a disk that stays full.
type ballast struct {
	s *Store
	// files has the main file first.
	files [1 + smallBallasts]ballastFile
	// owed means that the main file was released, so its size is deducted from the free space.
	owed atomic.Bool
	// mu is held while a file is created or removed. failed means that creating one has failed for
	// another reason than a full disk.
	mu struct {
		sync.Mutex
		failed bool
	}
}

type ballastFile struct {
	name  string
	bytes int64
	held  atomic.Bool
	// fresh means that this process has allocated the file. It is guarded by ballast.mu.
	fresh bool
}

func (b *ballast) init(s *Store, mainBytes int64) {
	b.s = s
	for i := range b.files {
		f := &b.files[i]
		f.name = ballastName
		f.bytes = mainBytes
		if i > 0 {
			f.name = fmt.Sprintf("%s.%d", ballastName, i)
			f.bytes = max(mainBytes/smallBallastShare, minSmallBallast)
		}
		_, err := s.fs.Stat(b.path(f))
		f.held.Store(err == nil)
	}
}

func (b *ballast) path(f *ballastFile) string { return b.s.fs.PathJoin(b.s.dir, f.name) }

func (b *ballast) main() *ballastFile { return &b.files[0] }

// smallHeld returns the number of small files on the disk.
func (b *ballast) smallHeld() (n int) {
	for i := 1; i < len(b.files); i++ {
		if b.files[i].held.Load() {
			n++
		}
	}
	return n
}

// releaseMain removes the main file, and reports whether there was one.
func (b *ballast) releaseMain() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.remove(b.main()) {
		return false
	}
	b.owed.Store(true)
	return true
}

// releaseSmall removes one small file to make room for a write of n bytes, and reports whether it did. The last
// keep files are not available. If the available ones together are too small for the write, it removes none.
func (b *ballast) releaseSmall(n, keep int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if int64(b.smallHeld()-keep)*b.files[1].bytes <= int64(n) {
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
func (b *ballast) remove(f *ballastFile) bool {
	if !f.held.Load() {
		return false
	}
	if err := b.s.fs.Remove(b.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.s.log.Error("failed to remove the ballast file", "path", b.path(f), "err", err)
		return false
	}
	f.held.Store(false)
	return true
}

// allocate creates the missing files, as far as minFree bytes stay free. With renew, it also allocates
// the files of an earlier process again, because they may be sparse in a copied directory.
func (b *ballast) allocate(minFree int64, renew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.files) - 1; i >= 0 && !b.mu.failed; i-- {
		f := &b.files[i]
		allocated := f.held.Load() && (f.fresh || !renew)
		if f.bytes == 0 || allocated {
			continue
		}
		if free, err := b.s.free(); err != nil || free < minFree+f.bytes {
			return
		}
		if err := disk.Allocate(b.s.fs, b.s.dir, f.name, f.bytes, b.s.free); err != nil {
			b.mu.failed = !disk.NoSpace(err)
			if b.mu.failed {
				b.s.log.Warn("failed to create the ballast file: a full disk may stop this node", "path", b.path(f), "err", err)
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
