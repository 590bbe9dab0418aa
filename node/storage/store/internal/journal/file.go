package journal

import (
	"encoding/binary"
	"errors"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// Syncing a file that has grown also commits file system metadata. To pay for that less often, a group
// of less than smallGroupBytes that extends the file is followed by zeroFillBytes of zeros.
const (
	smallGroupBytes = 64 << 10
	zeroFillBytes   = 512 << 10
)

// segmentFile is a segment that is open for writing.
type segmentFile struct {
	vfs.File
	segment
	// padded is false for files in memory, which have no blocks that could tear.
	padded bool
	// direct is true if writes bypass the page cache. That only saves CPU time: durability always
	// comes from the sync.
	direct bool
	zeros  []byte
}

func newSegmentFile(f vfs.File, s segment) *segmentFile {
	onDisk := f.Fd() != vfs.InvalidFd
	return &segmentFile{File: f, segment: s, padded: onDisk, direct: onDisk && setDirectIO(f.Fd(), true)}
}

// writePreamble writes and syncs the first group of a segment.
func (f *segmentFile) writePreamble(entry []byte) error {
	group := alignedBuffer(headerBytes + binary.MaxVarintLen64 + len(entry))[:headerBytes]
	if err := f.writeGroup(appendEntry(group, entry)); err != nil {
		return err
	}
	f.entries, f.hasPreamble, f.fileBytes = 1, true, max(f.fileBytes, f.usedBytes)
	return f.SyncData() // without zeros, because a stopped node keeps this file
}

// appendGroup writes and syncs a group with the given number of entries.
func (f *segmentFile) appendGroup(group []byte, entries uint64) error {
	f.entries += entries
	f.entryBytes += int64(len(group) - headerBytes)
	if err := f.writeGroup(group); err != nil {
		return err
	}
	if f.usedBytes > f.fileBytes {
		f.fileBytes = f.usedBytes
		if f.direct && roundToBlocks(len(group)) < smallGroupBytes {
			if err := f.zeroFill(); err != nil {
				return err
			}
		}
	}
	return f.SyncData()
}

// writeGroup writes a group, whose memory is from alignedBuffer.
func (f *segmentFile) writeGroup(group []byte) error {
	padding := 0
	if f.padded {
		padding = roundToBlocks(len(group)) - len(group)
	}
	group = finishGroup(group, f.tag, f.usedBytes, padding)
	n, err := f.Write(group)
	if f.fallBack(err) {
		_, err = f.Write(group[n:])
	}
	f.usedBytes += int64(len(group))
	return err
}

// zeroFill extends the file, as far as the disk has space.
func (f *segmentFile) zeroFill() error {
	if f.zeros == nil {
		f.zeros = alignedBuffer(zeroFillBytes)
	}
	n, err := f.WriteAt(f.zeros, f.fileBytes)
	f.fileBytes += int64(n)
	if disk.NoSpace(err) || f.fallBack(err) {
		return nil
	}
	return err
}

// fallBack turns direct I/O off if it is the likely cause of err, and reports whether it did. Some
// file systems accept the flag but reject the writes, or need a larger alignment.
func (f *segmentFile) fallBack(err error) bool {
	if !f.direct || (!errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported)) {
		return false
	}
	f.direct = false
	return setDirectIO(f.Fd(), false)
}

func roundToBlocks(n int) int { return (n + blockBytes - 1) / blockBytes * blockBytes }

// alignedBuffer returns at least n bytes, with the address and length that direct I/O requires.
func alignedBuffer(n int) []byte {
	n = roundToBlocks(n)
	b := make([]byte, n+blockBytes)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) % blockBytes)
	return b[skip : skip+n : skip+n]
}
