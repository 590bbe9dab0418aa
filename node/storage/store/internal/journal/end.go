package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// The segments cannot show that their end is missing: a journal that has lost its last groups or its
// last segment looks like one that crashed earlier. So a separate file names an entry that is known to
// be durable:
//
//	end := u8 version=1  u64 salt  u64 number of the entry  u32 crc
//
// It is overwritten after each group, but synced only when a segment starts, so it costs a write to
// the page cache. After a power failure it may therefore lag behind. It is never ahead.
const (
	// endName sorts before the segments, so that tools such as rsync copy it first.
	endName  = "JOURNAL-END"
	endV1    = 1
	endBytes = 1 + 8 + 8 + 4
)

func appendEnd(b []byte, salt, entry uint64) []byte {
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(b, endV1), salt), entry)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// decodeEnd returns the entry that b names, or 0 if b is invalid or belongs to another journal.
func decodeEnd(b []byte, salt uint64) uint64 {
	if len(b) != endBytes {
		return 0
	}
	entry := binary.BigEndian.Uint64(b[9:])
	if string(b) != string(appendEnd(nil, salt, entry)) {
		return 0
	}
	return entry
}

// readEnd returns the last entry of the journal at Start that is known to be durable, or 0.
func (o *Options) readEnd() (uint64, error) {
	b, err := disk.ReadFile(o.FS, o.FS.PathJoin(o.Dir, endName), endBytes)
	if errors.Is(err, fs.ErrNotExist) || disk.IOError(err) {
		return 0, nil // the file has no data, so its loss must not prevent a start
	}
	return decodeEnd(b, o.Start.Salt), err
}

// writeEnd records that all entries of the active segment are durable. A full disk only leaves the
// file behind.
func (j *Journal) writeEnd(sync bool) (err error) {
	if j.end == nil {
		j.end, err = j.opts.FS.OpenReadWrite(j.opts.FS.PathJoin(j.opts.Dir, endName), vfs.WriteCategoryUnspecified)
		if err != nil {
			j.end = nil
		} else {
			err = disk.SyncDir(j.opts.FS, j.opts.Dir)
		}
	}
	if err == nil {
		_, err = j.end.WriteAt(appendEnd(j.endBuffer[:0], j.salt, j.file.next()-1), 0)
	}
	if err == nil && sync {
		err = j.end.SyncData()
	}
	if err != nil && !disk.NoSpace(err) {
		return fmt.Errorf("%s: %w", endName, err)
	}
	return nil
}

func (j *Journal) closeEnd() {
	if j.end != nil {
		_ = j.end.Close() // the file may lag behind
	}
}
