package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/storage/disk"
)

// Restored reports whether the operator has declared a restore by removing the identity file.
func (s *Store) Restored() bool { return s.id.Restored() }

// AcknowledgeRestore records that the restore has been handled.
func (s *Store) AcknowledgeRestore() error { return s.id.AcknowledgeRestore() }

// Resumed reports whether the previous run shut down gracefully, so that Open kept its incarnation.
func (s *Store) Resumed() bool { return s.stop != disk.Unclean }

// RaiseIncarnation durably increases the incarnation, so that none of this disk's existing actors
// creates another dot.
func (s *Store) RaiseIncarnation() error { return s.id.RaiseIncarnation() }

// SetAside renames the database of a closed store, so that the next Open starts an empty one.
func SetAside(o Options, name string) error {
	s := &Store{dir: o.Dir, fs: o.FS, log: o.Logger}
	if s.fs == nil {
		s.fs = vfs.Default
	}
	return s.setAside(name, errors.New("the cluster refused it, and an administrator joined the node"))
}

// CheckDirectory fails the store if its database was deleted, moved or hidden by a mount. Writes to
// the open files would still succeed, but the next start would not find them.
func (s *Store) CheckDirectory() {
	if s.opened == nil {
		return
	}
	path := dbDir(s.fs, s.dir)
	now, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(s.opened, now)) {
		_ = s.fail(fmt.Errorf("%s was removed or replaced while the node was running", path))
	}
}
