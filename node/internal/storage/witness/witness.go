// Package witness keeps small values in the machine's memory. They outlive the process, but not a reboot,
// and no snapshot of a disk includes them. A node uses one to prove that its data directory has not been
// rolled back since it last ran.
//
// A value may disappear at any time. It is never older than the last successful Save.
package witness

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// maxValueBytes bounds what Load reads.
const maxValueBytes = 4096

// Dir keeps each value in a file of the directory with this path. It keeps nothing unless that directory
// is in memory, and only this user can write to it.
type Dir string

// Default returns this user's directory in /dev/shm.
func Default() Dir { return Dir(fmt.Sprintf("/dev/shm/dynamo-%d", os.Getuid())) }

// Load returns the value with this name, or nil if there is none or it cannot be read.
func (d Dir) Load(name string) []byte {
	if !isPrivateMemory(string(d)) {
		return nil
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil
	}
	defer f.Close()
	value, err := io.ReadAll(io.LimitReader(f, maxValueBytes))
	if err != nil {
		return nil
	}
	return value
}

// Save replaces the value with this name, or removes it if it cannot be written. It fails only if the
// previous value may remain. All values of one name must have the same length.
func (d Dir) Save(name string, value []byte) error {
	if !isPrivateMemory(string(d)) {
		_ = os.Mkdir(string(d), 0o700) // checked below
		if !isPrivateMemory(string(d)) {
			return nil
		}
	}
	path := d.path(name)
	writeErr := overwrite(path, value)
	if writeErr == nil {
		return nil
	}
	err := os.Remove(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("witness: %w", errors.Join(writeErr, err))
	}
	return nil
}

func (d Dir) path(name string) string {
	sum := sha256.Sum256([]byte(name))
	return filepath.Join(string(d), hex.EncodeToString(sum[:16]))
}

// overwrite does not truncate the file, so that a process that is killed leaves the old or the new value.
func overwrite(path string, value []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(value)
	return errors.Join(err, f.Close())
}
