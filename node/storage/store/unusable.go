package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/tablefs"
)

// checkUsable returns an *UnusableError if the database has data but has lost the file that names its
// MANIFEST. Pebble would treat the directory as empty and remove its files.
func checkUsable(fsys FS, db string) error {
	d, err := pebble.Peek(db, fsys)
	if err != nil {
		return &UnusableError{Dir: db, Err: err}
	}
	if d.Exists {
		return nil
	}
	names, err := fsys.List(db)
	if err != nil {
		return fmt.Errorf("store: listing %s: %w", db, err)
	}
	for _, name := range names {
		// A database whose creation was interrupted has at most an empty log.
		if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".log") {
			continue
		}
		info, err := fsys.Stat(fsys.PathJoin(db, name))
		if err != nil {
			return fmt.Errorf("store: inspecting %s: %w", name, err)
		}
		if info.Size() > 0 {
			return &UnusableError{Dir: db, Err: fmt.Errorf("there is data (%s), but the file that names the current MANIFEST is missing", name)}
		}
	}
	return nil
}

// diskAdvice follows the text of an I/O error that the store cannot repair.
const diskAdvice = "check the kernel log, and replace the disk if the error persists"

// withDiskAdvice adds advice to an I/O error.
func withDiskAdvice(err error) error {
	if !disk.IOError(err) || errors.Is(err, ErrNeedsRepair) {
		return err
	}
	return fmt.Errorf("%w; %s", err, diskAdvice)
}

// classifyOpenError rewrites errors that come from the environment, such as wrong permissions or a
// full or failed disk, and adds advice. These do not indicate damage, so the result does not wrap
// ErrUnusable and the database is never moved aside. Other errors keep their cause.
func classifyOpenError(dir string, err error) error {
	cause := err
	if u, ok := errors.AsType[*UnusableError](err); ok {
		cause = u.Err
	}
	var advice string
	switch {
	case errors.Is(cause, fs.ErrPermission):
		advice = "give the node's user read and write access to the directory and all files in it"
	case errors.Is(cause, syscall.EROFS):
		advice = "mount the file system read-write"
	case disk.NoSpace(cause):
		advice = "free some disk space"
	case disk.TooManyFiles(cause):
		advice = "raise the limit of open files"
	case errors.Is(cause, tablefs.ErrDiskFailed):
		advice = diskAdvice
	default:
		return withDiskAdvice(err)
	}
	return fmt.Errorf("store: failed to open %s: %w; %s, then start the node again", dir, cause, advice)
}

// checkAccess finds the wrong permissions that pebble.Open does not report: it retries forever in a
// directory that it cannot write, and opens tables only on first use. Other errors are left to pebble.
func checkAccess(fsys FS, db string) error {
	if err := tablefs.WriteProbe(fsys, db); errors.Is(err, fs.ErrPermission) {
		return err
	} else if disk.IOError(err) {
		return fmt.Errorf("%w: %w", tablefs.ErrDiskFailed, err)
	}
	names, err := fsys.List(db)
	if err != nil {
		return fmt.Errorf("store: listing %s: %w", db, err)
	}
	for _, name := range names {
		if !tablefs.IsTable(name) {
			continue
		}
		f, err := fsys.Open(fsys.PathJoin(db, name))
		if err == nil {
			err = f.Close()
		}
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// unusedPath returns path, or if that exists, the first of path-2, path-3 and so on that does not.
func unusedPath(fsys FS, path string) (string, error) {
	for n, candidate := 2, path; ; n, candidate = n+1, fmt.Sprintf("%s-%d", path, n) {
		if _, err := fsys.Stat(candidate); errors.Is(err, fs.ErrNotExist) {
			return candidate, nil
		} else if err != nil {
			return "", err
		}
	}
}

// setAside renames the directory of an unusable database to the given name beside it. It appends a
// number if the name is taken.
func (s *Store) setAside(name string, cause error) error {
	db := dbDir(s.fs, s.dir)
	to, err := unusedPath(s.fs, s.fs.PathJoin(s.dir, name))
	if err != nil {
		return errors.Join(cause, fmt.Errorf("store: cannot move the database to %s: %w", name, err))
	}
	lock, err := pebble.LockDirectory(db, s.fs)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrLocked, db, err)
	}
	err = s.fs.Rename(db, to)
	if err == nil {
		err = disk.SyncDir(s.fs, s.dir)
	}
	if err = errors.Join(err, lock.Close()); err != nil {
		return errors.Join(cause, fmt.Errorf("store: moving the database to %s: %w", to, err))
	}
	s.log.Warn("moved the unusable database aside; starting with an empty one, under a new identity",
		"dir", s.dir, "moved_to", to, "cause", cause)
	return nil
}
