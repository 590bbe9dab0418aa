package disk

import (
	"errors"
	"fmt"
	"io/fs"
)

// restoredName is the name of a marker file. An operator declares that a directory was restored from
// a snapshot by removing its identity file. Boot creates the marker before it writes a new identity,
// so that the restore is still detected after a crash.
const restoredName = "restored"

func detectRestore(fsys FS, dir string, hasDatabase bool) (bool, error) {
	_, err := fsys.Stat(fsys.PathJoin(dir, IdentityName))
	if hasDatabase && errors.Is(err, fs.ErrNotExist) {
		err = ReplaceFile(fsys, dir, restoredName, nil)
	} else if _, err = fsys.Stat(fsys.PathJoin(dir, restoredName)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("disk: marking the directory as restored: %w", err)
	}
	return true, nil
}

// Restored reports whether Boot found that the directory was restored from a snapshot. It is true at
// every start until AcknowledgeRestore has been called.
func (id *IdentityStore) Restored() bool { return id.restored }

// AcknowledgeRestore durably removes the restore marker, so that Restored is false after the next
// start.
func (id *IdentityStore) AcknowledgeRestore() error {
	if err := id.fs.Remove(id.fs.PathJoin(id.dir, restoredName)); err != nil {
		return err
	}
	return SyncDir(id.fs, id.dir)
}
