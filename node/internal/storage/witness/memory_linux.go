package witness

import (
	"os"

	"golang.org/x/sys/unix"
)

// isPrivateMemory reports whether dir is a directory of a tmpfs to which only this user can write.
func isPrivateMemory(dir string) bool {
	var file unix.Stat_t
	var system unix.Statfs_t
	if unix.Lstat(dir, &file) != nil || unix.Statfs(dir, &system) != nil {
		return false
	}
	isDirectory := file.Mode&unix.S_IFMT == unix.S_IFDIR
	isPrivate := int(file.Uid) == os.Getuid() && file.Mode&0o022 == 0
	return isDirectory && isPrivate && system.Type == unix.TMPFS_MAGIC
}
