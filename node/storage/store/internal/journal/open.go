package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/base/concurrent"
	"dynamo/node/storage/disk"
)

// ignoredSuffix is appended to the name of a leftover segment of release 0.3. Nothing ties it to a
// database, so it may belong to another one and is not deleted.
const ignoredSuffix = ".ignored"

// Check verifies that the directory has every entry from o.Start on. It changes no file.
func Check(o Options) error {
	_, err := scan(o, func([]byte) error { return nil })
	return err
}

// Open calls replay for every entry from o.Start on, oldest first, and returns a journal that
// continues after them. An entry is valid only during the call.
func Open(o Options, replay func(entry []byte) error) (*Journal, error) {
	d, err := scan(o, replay)
	if err != nil {
		return nil, err
	}
	if err := d.clean(); err != nil {
		return nil, err
	}
	j := &Journal{opts: o, salt: o.Salt, wake: concurrent.NewSignal()}
	if o.Start.First > 0 {
		j.salt = o.Start.Salt
	}
	if n := len(d.live); n > 0 {
		j.mu.sealed, j.mu.active = d.live[:n-1], d.live[n-1]
	}
	j.mu.buffer = alignedBuffer(blockBytes)[:headerBytes]
	j.writer.Go(j.writeLoop)
	return j, nil
}

// IgnoreAll renames all segments, so that Open does not replay them. It is for a database of which the
// caller knows that it has no journal.
func IgnoreAll(o Options) (err error) {
	d := &directory{Options: o}
	if d.ignored, err = d.list(); err != nil {
		return err
	}
	return d.clean()
}

// directory sorts the files of a journal by what happens to them. Each list is in the order of the
// entries.
type directory struct {
	Options
	// live are the segments with entries to replay.
	live []segment
	// released are segments before Start, empty those without a valid group, and spare the files that
	// were kept for reuse. They are removed.
	released, empty, spare []segment
	// ignored are leftover segments of release 0.3. They are renamed.
	ignored []segment
}

// list returns the segments in order, and sets d.spare.
func (d *directory) list() (segments []segment, err error) {
	// A killed process may have released a segment without syncing the directory.
	if err := disk.SyncDir(d.FS, d.Dir); err != nil {
		return nil, err
	}
	names, err := d.FS.List(d.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		name, spare := strings.CutSuffix(name, spareSuffix)
		if s, ok := parseName(name); ok && spare {
			d.spare = append(d.spare, s)
		} else if ok {
			segments = append(segments, s)
		}
	}
	// Among segments with the same first entry, that of this journal has the lowest difference of salts.
	slices.SortFunc(segments, func(a, b segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.salt()^d.Start.Salt, b.salt()^d.Start.Salt))
	})
	return segments, nil
}

// scan reads the segments that follow o.Start, and verifies that none is missing.
func scan(o Options, replay func([]byte) error) (*directory, error) {
	d := &directory{Options: o}
	segments, err := d.list()
	if err != nil {
		return nil, err
	}
	next := o.Start.First
	if next == 0 && len(segments) > 0 {
		next = segments[0].first
	}
	for _, s := range segments {
		if leftover, err := d.setAside(s, next); err != nil {
			return nil, err
		} else if leftover {
			continue
		}
		if s.first != next {
			return nil, d.gapError(s, next)
		}
		if err := d.read(&s, replay); err != nil {
			return nil, err
		}
		next = s.next()
		if s.entries > 0 {
			d.live = append(d.live, s)
		} else {
			d.empty = append(d.empty, s)
		}
	}
	return d, d.checkEnds()
}

// setAside records s and returns true if it is a leftover. next is the number of the next entry to
// replay. Without a start position, nothing identifies a leftover.
func (d *directory) setAside(s segment, next uint64) (bool, error) {
	switch {
	case d.Start.First == 0:
		return false, nil
	case s.salt() == d.Start.Salt && s.first < d.Start.First:
		d.released = append(d.released, s)
		return true, nil
	case s.salt() == d.Start.Salt:
		return false, nil
	}
	errStop := errors.New("not needed")
	if err := d.read(&s, func([]byte) error { return errStop }); err != nil && !errors.Is(err, errStop) {
		return false, err
	}
	if s.hasPreamble {
		return false, fmt.Errorf("%w: %s belongs to another database, or the tables do", ErrCorrupt, d.path(s))
	}
	// Release 0.3 has written s. If it did so after Start, it has continued the numbers, and removed the
	// empty segment of Close.
	if s.first >= next && len(d.live) > 0 && len(d.empty) == 0 {
		return false, nil
	}
	d.ignored = append(d.ignored, s)
	return true, nil
}

func (d *directory) gapError(s segment, next uint64) error {
	if len(d.live) == 0 && d.Start.First > 0 {
		return fmt.Errorf("%w: the tables need %s, which is missing or empty, or they are older than %s",
			ErrCorrupt, d.path(d.Start.segment()), s.name())
	}
	previous := slices.Concat(d.empty, d.live)
	return fmt.Errorf("%w: %s ends with entry %d, but the next file is %s",
		ErrCorrupt, d.path(previous[len(previous)-1]), next-1, s.name())
}

// checkEnds verifies that no entries are missing before or after the live segments.
func (d *directory) checkEnds() error {
	if len(d.live) == 0 {
		if d.Start.First > 0 {
			return fmt.Errorf("%w: the tables need %s, which is missing or empty", ErrCorrupt, d.path(d.Start.segment()))
		}
		return nil
	}
	first, last := d.live[0], d.live[len(d.live)-1]
	// Segments are released only once the tables have a later position. Release 0.3 then leaves the salt
	// of the last preamble.
	replayedBefore := slices.ContainsFunc(d.live, func(s segment) bool { return s.salt() == d.Start.Salt })
	if first.hasPreamble && first.first > 1 && !replayedBefore {
		return fmt.Errorf("%w: the tables are older than %s, or belong to another database", ErrCorrupt, d.path(first))
	}
	if d.Start.First == 0 {
		return nil
	}
	end, err := d.readEnd()
	if err == nil && end >= last.next() {
		return fmt.Errorf("%w: %s ends with entry %d, but %s says that entry %d was synced; "+
			"the segment is truncated or damaged, or a later one is missing",
			ErrCorrupt, d.path(last), last.next()-1, endName, end)
	}
	return err
}

// read calls replay for the entries of s, except for its preamble, and fills in s.
func (d *directory) read(s *segment, replay func([]byte) error) (err error) {
	f, err := d.FS.OpenReadWrite(d.path(*s), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			err = fmt.Errorf("reading %s: %w", d.path(*s), err)
		}
	}()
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
	return readSegment(f, s, func(entry []byte) error {
		s.entries++
		if s.entries == 1 && bytes.Equal(entry, d.Preamble(s.salt())) {
			s.hasPreamble = true
			s.entryBytes -= int64(len(appendEntry(nil, entry)))
			return nil
		}
		return replay(entry)
	})
}

// clean removes or renames all files that are not live.
func (d *directory) clean() error {
	for _, s := range d.spare {
		d.removeSpare(s)
	}
	for _, s := range slices.Concat(d.live, d.empty) {
		if s.torn {
			d.Logger.Warn("discarded an incomplete write at the end of a journal file", "path", d.path(s), "offset", s.usedBytes)
		}
	}
	for _, s := range d.released {
		d.Logger.Warn("removing a leftover journal file: the tables already have its entries", "path", d.path(s))
	}
	// An empty segment would have the same first entry as the next one to be created.
	for _, s := range slices.Concat(d.released, d.empty) {
		if err := d.remove(s); err != nil {
			return err
		}
	}
	for _, s := range d.ignored {
		path := d.path(s)
		d.Logger.Warn("ignoring a leftover journal file: it does not continue the tables", "path", path, "moved_to", path+ignoredSuffix)
		if err := errors.Join(d.FS.Rename(path, path+ignoredSuffix), disk.SyncDir(d.FS, d.Dir)); err != nil {
			return err
		}
	}
	return nil
}
