//go:build unix

package usercache

import (
	"os"

	"golang.org/x/sys/unix"
)

// isPrivate reports whether only this user can write to a directory. Access also finds a read-only file system.
func isPrivate(dir string) bool {
	var s unix.Stat_t
	return unix.Stat(dir, &s) == nil && int(s.Uid) == os.Geteuid() && s.Mode&0o722 == 0o700 && unix.Access(dir, unix.W_OK) == nil
}
