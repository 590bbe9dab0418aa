package journal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// spareSuffix is appended to the name of a released segment that is kept for reuse.
const spareSuffix = ".spare"

// Position is the start of a segment in one particular journal.
type Position struct {
	// Salt identifies the journal.
	Salt uint64
	// First is the number of the segment's first entry, or 0 if the position is not known.
	First uint64
}

func (p Position) segment() segment { return segment{first: p.First, tag: p.Salt + p.First} }

// segment describes one file of the journal. The zero value is no file.
type segment struct {
	// first is the number of the first entry, at least 1. entries includes the preamble.
	first, tag, entries uint64
	// entryBytes is the size of the entries without the preamble. usedBytes is that of all groups.
	// fileBytes is the size of the file, including its unused tail.
	entryBytes, usedBytes, fileBytes int64
	// hasPreamble is false for the segments of release 0.3.
	hasPreamble bool
	// torn is set if Open has found an invalid group at the end.
	torn bool
}

func (s segment) exists() bool { return s.first > 0 }

func (s segment) salt() uint64 { return s.tag - s.first }

// next returns the number of the first entry after s.
func (s segment) next() uint64 { return max(s.first+s.entries, 1) }

func (s segment) name() string { return fmt.Sprintf(nameFormat, s.first, s.tag) }

func parseName(name string) (s segment, ok bool) {
	_, err := fmt.Sscanf(name, "journal-%d-%x.log", &s.first, &s.tag)
	return s, err == nil && s.exists() && name == s.name()
}

func (o *Options) path(s segment) string { return o.FS.PathJoin(o.Dir, s.name()) }

// remove durably deletes a segment, if it exists.
func (o *Options) remove(s segment) error {
	if err := o.FS.Remove(o.path(s)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return disk.SyncDir(o.FS, o.Dir)
}

func (o *Options) removeSpare(s segment) {
	_ = o.FS.Remove(o.path(s) + spareSuffix) // the next Open tries again
}

func (j *Journal) activeSegment() segment {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.active
}

// rotate seals the active segment and starts the next one. If it fails for lack of space, the active
// segment remains usable.
func (j *Journal) rotate() error {
	previous := j.activeSegment()
	s := Position{j.salt, previous.next()}.segment()
	f, err := j.createSegment(s)
	if err != nil {
		if removeErr := j.opts.remove(s); removeErr != nil {
			return fmt.Errorf("%s; failed to remove the file: %s", err.Error(), removeErr.Error()) // never a mere lack of space
		}
		return err
	}
	j.closeFile()
	j.file = f
	j.mu.Lock()
	if previous.exists() {
		j.mu.sealed = append(j.mu.sealed, previous)
	}
	j.mu.active = f.segment
	j.mu.Unlock()
	return j.writeEnd(true)
}

// createSegment durably creates a file with a preamble. It prefers the spare file, whose blocks are
// already allocated.
func (j *Journal) createSegment(s segment) (_ *segmentFile, err error) {
	var file vfs.File
	if spare := j.takeSpare(); spare.exists() {
		s.fileBytes = spare.fileBytes
		file, err = j.opts.FS.ReuseForWrite(j.opts.path(spare)+spareSuffix, j.opts.path(s), vfs.WriteCategoryUnspecified)
	} else {
		file, err = j.opts.FS.Create(j.opts.path(s), vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return nil, err
	}
	f := newSegmentFile(file, s)
	if err = f.writePreamble(j.opts.Preamble(j.salt)); err == nil {
		err = disk.SyncDir(j.opts.FS, j.opts.Dir)
	}
	if err != nil {
		_ = f.Close() // the caller removes it
		return nil, err
	}
	return f, nil
}

func (j *Journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // everything that was acknowledged has been synced
		j.file = nil
	}
}

// Release discards the segments before the position of the last Seal, and keeps one file for reuse.
// The journal must not be used after an error.
//
// Segments go oldest first, each durably. Release 0.3 replays every file, so an old segment without
// its successors would undo newer writes.
func (j *Journal) Release() error {
	for {
		j.mu.Lock()
		sealed, keepFrom, hasSpare := j.mu.sealed, j.mu.sealedAt.First, j.mu.spare.exists()
		j.mu.Unlock()
		if len(sealed) == 0 || sealed[0].first >= keepFrom {
			return nil
		}
		path := j.opts.path(sealed[0])
		kept := !hasSpare && j.opts.FS.Rename(path, path+spareSuffix) == nil // may fail on a full disk
		if !kept {
			if err := j.opts.FS.Remove(path); err != nil {
				return err
			}
		}
		if err := disk.SyncDir(j.opts.FS, j.opts.Dir); err != nil {
			return err
		}
		j.mu.Lock()
		j.mu.sealed = j.mu.sealed[1:]
		if kept {
			j.mu.spare = sealed[0]
		}
		j.mu.Unlock()
	}
}

// DropSpare frees the disk space of the file that is kept for reuse.
func (j *Journal) DropSpare() {
	if s := j.takeSpare(); s.exists() {
		j.opts.removeSpare(s)
	}
}

func (j *Journal) takeSpare() (s segment) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, j.mu.spare = j.mu.spare, segment{}
	return s
}

// Close syncs and stops the journal.
//
// It adds an empty segment, whose name records where the log ends, so that Open does not take damage
// to the last group for a torn write. An empty file needs no blocks on a full disk.
func (j *Journal) Close() error {
	err := j.Sync(j.Last())
	j.mu.Lock()
	err = cmp.Or(err, j.mu.err)
	j.mu.Unlock()
	j.Abort(ErrClosed)
	if err != nil {
		return err // the writer may be stuck on a failed disk
	}
	j.writer.Wait()
	j.DropSpare()
	last := j.activeSegment()
	if !last.exists() {
		return nil
	}
	f, err := j.opts.FS.Create(j.opts.path(Position{j.salt, last.next()}.segment()), vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(f.Close(), disk.SyncDir(j.opts.FS, j.opts.Dir))
	}
	if disk.NoSpace(err) {
		return nil // the files are then those of a crash after the last sync
	}
	return err
}
