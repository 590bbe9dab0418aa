package journal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/disk"
)

// spareSuffix is appended to the name of a released segment that is kept for reuse.
const spareSuffix = ".spare"

// segment describes one file of the journal. The zero value is no file.
type segment struct {
	// first is the sequence number of the first entry, at least 1.
	first, tag uint64
	// entryBytes is the size of the entries. usedBytes adds group headers and padding. fileBytes is
	// the size of the file, including its unused tail.
	entryBytes, usedBytes, fileBytes int64
}

func (s segment) exists() bool { return s.first > 0 }

func (s segment) name() string { return fmt.Sprintf(nameFormat, s.first, s.tag) }

func parseName(name string) (s segment, ok bool) {
	_, err := fmt.Sscanf(name, "journal-%d-%x.log", &s.first, &s.tag)
	return s, err == nil && s.exists() && name == s.name()
}

func (j *Journal) path(s segment) string { return j.opts.FS.PathJoin(j.opts.Dir, s.name()) }

func (j *Journal) newSegment(first uint64) segment {
	return segment{first: first, tag: j.opts.Salt + first}
}

// Open calls replay for every entry in the directory, oldest first, and returns a journal that
// continues after them. An entry is valid only during the call. The existing segments count as sealed.
func Open(o Options, replay func(entry []byte) error) (*Journal, error) {
	j := &Journal{opts: o, wake: make(chan struct{}, 1)}
	segments, err := j.listSegments()
	if err != nil {
		return nil, err
	}
	var last uint64
	for i, s := range segments {
		if i > 0 && s.first != last+1 {
			return nil, fmt.Errorf("%w: %s ends with entry %d, but the next segment starts with %d", ErrCorrupt, j.path(segments[i-1]), last, s.first)
		}
		last = s.first - 1
		err := j.replaySegment(&segments[i], func(entry []byte) error {
			last++
			return replay(entry)
		})
		if err != nil {
			return nil, fmt.Errorf("replaying %s: %w", j.path(s), err)
		}
	}
	// Remove the last segment if it is empty. Otherwise it and the next segment to be created would
	// start with the same sequence number.
	if i := len(segments) - 1; i >= 0 && segments[i].first > last {
		if err := errors.Join(o.FS.Remove(j.path(segments[i])), disk.SyncDir(o.FS, o.Dir)); err != nil {
			return nil, err
		}
		segments = segments[:i]
	}
	j.mu.sealed, j.mu.buffer = segments, alignedBuffer(blockBytes)[:headerBytes]
	j.mu.synced, j.mu.taken, j.mu.last = last, last, last
	j.writer.Go(j.writeLoop)
	return j, nil
}

// listSegments returns the segments in order, and removes spare files.
func (j *Journal) listSegments() (segments []segment, err error) {
	// A killed process may have released a segment without syncing the directory.
	if err := disk.SyncDir(j.opts.FS, j.opts.Dir); err != nil {
		return nil, err
	}
	names, err := j.opts.FS.List(j.opts.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		name, spare := strings.CutSuffix(name, spareSuffix)
		if s, ok := parseName(name); ok && spare {
			j.removeSpare(s)
		} else if ok {
			segments = append(segments, s)
		}
	}
	slices.SortFunc(segments, func(a, b segment) int { return cmp.Compare(a.first, b.first) })
	return segments, nil
}

func (j *Journal) replaySegment(s *segment, replay func([]byte) error) (err error) {
	f, err := j.opts.FS.OpenReadWrite(j.path(*s), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// A killed process may have left its last group in the page cache. Once it has been replayed,
	// it must survive a power failure.
	if err := f.SyncData(); err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	s.fileBytes = info.Size()
	return readSegment(f, s, replay)
}

// createSegment sets j.file. It prefers the spare file, whose blocks are already allocated.
func (j *Journal) createSegment(first uint64) (err error) {
	var f vfs.File
	s, spare := j.newSegment(first), j.takeSpare()
	if spare.exists() {
		s.fileBytes = spare.fileBytes
		f, err = j.opts.FS.ReuseForWrite(j.path(spare)+spareSuffix, j.path(s), vfs.WriteCategoryUnspecified)
	} else {
		f, err = j.opts.FS.Create(j.path(s), vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return err
	}
	j.file = newSegmentFile(f, s)
	return disk.SyncDir(j.opts.FS, j.opts.Dir)
}

func (j *Journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // everything that was acknowledged has been synced
		j.file = nil
	}
}

// Release discards the sealed segments, and keeps one file for reuse. The journal must not be used
// after an error.
//
// Segments go oldest first, each durably. If a crash left an old segment without its successors,
// replay would undo newer writes.
func (j *Journal) Release() error {
	for {
		j.mu.Lock()
		sealed, hasSpare := j.mu.sealed, j.mu.spare.exists()
		j.mu.Unlock()
		if len(sealed) == 0 {
			return nil
		}
		path := j.path(sealed[0])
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
		j.removeSpare(s)
	}
}

func (j *Journal) takeSpare() (s segment) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, j.mu.spare = j.mu.spare, segment{}
	return s
}

func (j *Journal) removeSpare(s segment) {
	_ = j.opts.FS.Remove(j.path(s) + spareSuffix) // the next Open tries again
}

// Close syncs and stops the journal.
//
// If segments remain, it adds an empty one. Its name records where the log ends, so that Open does not
// take damage to the last group for a torn write. An empty file needs no blocks on a full disk.
func (j *Journal) Close() error {
	err := j.Seal()
	j.Abort(ErrClosed)
	if err != nil {
		return err // the writer may be stuck on a failed disk
	}
	j.writer.Wait()
	j.DropSpare()
	if j.Stats().Segments == 0 {
		return nil
	}
	defer j.closeFile()
	return j.createSegment(j.mu.synced + 1)
}
