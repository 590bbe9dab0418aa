package disk

import (
	"errors"
	"fmt"
	"io/fs"
)

// restoredName marks a directory whose identity file was removed, which declares a restore. The
// mark is written before the new identity, so that a crash cannot lose the declaration.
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

// Restored reports whether this boot found an unacknowledged restore.
func (id *IdentityStore) Restored() bool { return id.restored }

// AcknowledgeRestore makes later boots ordinary ones.
func (id *IdentityStore) AcknowledgeRestore() error {
	if err := id.fs.Remove(id.fs.PathJoin(id.dir, restoredName)); err != nil {
		return err
	}
	return SyncDir(id.fs, id.dir)
}
