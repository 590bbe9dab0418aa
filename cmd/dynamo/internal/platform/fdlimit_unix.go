//go:build unix

package platform

import (
	"math"
	"syscall"
)

// OpenFileLimit returns the file descriptor limit, or 0 if it is unknown or unlimited. The Go runtime
// has already raised the soft limit.
func OpenFileLimit() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil || uint64(l.Cur) > math.MaxInt32 {
		return 0
	}
	return int(l.Cur)
}
