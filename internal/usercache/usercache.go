// Package usercache locates the directories in which commands keep machine code from one run to the next.
package usercache

import (
	"os"
	"path/filepath"
)

// Dir creates the user's cache directory for dynamo, or a subdirectory of it. It returns "" unless this user, and no
// other, can write there: a command runs the code that it finds, and under sudo, HOME may be that of another user.
func Dir(subdirectory ...string) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	for _, name := range append([]string{"dynamo"}, subdirectory...) {
		dir = filepath.Join(dir, name)
		if os.MkdirAll(dir, 0o700) != nil || !isPrivate(dir) {
			return ""
		}
	}
	return dir
}
