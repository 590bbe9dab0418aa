package journal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Version is the version of this file format:
//
//	name    := "journal-" number of the first entry "-" tag ".log"
//	segment := preamble  group*  leftovers
//	group   := u64 tag  u32 crc  u32 length of the entries  u32 length of the padding  entry*  padding
//	entry   := uvarint length  bytes
//
// Integers are big-endian. crc is the CRC-32C of the lengths and entries, seeded with the group's
// offset. The padding keeps groups from sharing a disk block, so that a torn write cannot damage an
// earlier group.
//
// Entries are numbered from the creation of the journal. A tag is the journal's random salt plus the
// number of the segment's first entry. Files are reused, so the leftovers may be groups of an older
// segment. Those have another tag, and a stored value cannot imitate one.
//
// The preamble is a group with the entry of Options.Preamble. Release 0.3 writes none, and reads it as
// an ordinary group. It also draws a new salt at each start, and restarts the numbers if it finds no
// segment.
//
// A segment ends at its first invalid group. That is a torn write only if nothing was logged after
// it. If the tag occurs again later in the file, if the next segment does not continue the numbers, or
// if the file JOURNAL-END (end.go) names a later entry, then synced entries are damaged.
const Version = 1

const (
	nameFormat  = "journal-%012d-%016x.log"
	tagBytes    = 8
	headerBytes = tagBytes + 4 + 4 + 4
	blockBytes  = 4096
	readBytes   = 256 << 10
)

// ErrCorrupt reports that synced entries are damaged or missing.
var ErrCorrupt = errors.New("the journal is corrupt or incomplete")

func appendEntry(group []byte, parts ...[]byte) []byte {
	group = binary.AppendUvarint(group, uint64(totalBytes(parts)))
	for _, part := range parts {
		group = append(group, part...)
	}
	return group
}

func totalBytes(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

// finishGroup fills in the header and appends the padding, for which group must have the capacity.
func finishGroup(group []byte, tag uint64, offset int64, padding int) []byte {
	n := len(group)
	binary.BigEndian.PutUint64(group, tag)
	binary.BigEndian.PutUint32(group[12:], uint32(n-headerBytes))
	binary.BigEndian.PutUint32(group[16:], uint32(padding))
	binary.BigEndian.PutUint32(group[8:], checksum(group, offset))
	clear(group[n : n+padding])
	return group[:n+padding]
}

func checksum(group []byte, offset int64) uint32 {
	return crc32.Update(uint32(offset), crc32.MakeTable(crc32.Castagnoli), group[12:])
}

// readSegment calls replay for each entry of a file of s.fileBytes, and sets the other sizes of s
// and how it ends. It keeps one group in memory at a time.
func readSegment(f io.ReaderAt, s *segment, replay func([]byte) error) error {
	r := bufio.NewReaderSize(io.NewSectionReader(f, 0, s.fileBytes), int(min(s.fileBytes, readBytes)))
	var group []byte
	for s.usedBytes+headerBytes <= s.fileBytes {
		header, err := r.Peek(headerBytes)
		if err != nil {
			return err
		}
		end := headerBytes + int64(binary.BigEndian.Uint32(header[12:]))
		size := end + int64(binary.BigEndian.Uint32(header[16:]))
		s.torn = binary.BigEndian.Uint64(header) == s.tag // until the group turns out to be valid
		if !s.torn || size > s.fileBytes-s.usedBytes {
			break
		}
		if int64(len(group)) < size {
			group = make([]byte, size)
		}
		if _, err := io.ReadFull(r, group[:size]); err != nil {
			return err
		}
		if checksum(group[:end], s.usedBytes) != binary.BigEndian.Uint32(group[8:]) {
			break
		}
		if err := readEntries(group[headerBytes:end], replay); err != nil {
			return fmt.Errorf("group at offset %d: %w", s.usedBytes, err)
		}
		s.usedBytes += size
		s.entryBytes += end - headerBytes
		s.torn = false
	}
	return checkTail(f, *s)
}

func readEntries(b []byte, replay func([]byte) error) error {
	for len(b) > 0 {
		length, n := binary.Uvarint(b)
		if n <= 0 || length > uint64(len(b)-n) {
			return fmt.Errorf("%w: invalid entry length", ErrCorrupt)
		}
		if err := replay(b[n:][:length]); err != nil {
			return err
		}
		b = b[n:][length:]
	}
	return nil
}

// checkTail verifies that no group follows the first invalid one.
func checkTail(f io.ReaderAt, s segment) error {
	tag := binary.BigEndian.AppendUint64(nil, s.tag)
	buf := make([]byte, min(readBytes+tagBytes, s.fileBytes-s.usedBytes)) // chunks overlap by a tag
	for offset := s.usedBytes + headerBytes; offset < s.fileBytes; offset += readBytes {
		n, err := f.ReadAt(buf, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if i := bytes.Index(buf[:n], tag); i >= 0 {
			return fmt.Errorf("%w: the group at offset %d is invalid, but another one follows at %d", ErrCorrupt, s.usedBytes, offset+int64(i))
		}
	}
	return nil
}
