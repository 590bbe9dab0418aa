// Package fileowner lets a new file take the place of another without changing who can read it.
package fileowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// Inherit gives f the owner, group and permissions of the file at path, which f is going to replace. It does
// nothing if there is no such file. After an error, f has its own permissions.
func Inherit(f *os.File, path string) error {
	previous, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = chown(f, previous)
	}
	if err == nil {
		err = f.Chmod(previous.Mode().Perm())
	}
	if err != nil {
		return fmt.Errorf("cannot keep the owner and permissions of %s: %w", path, err)
	}
	return nil
}
