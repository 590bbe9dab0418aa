//go:build !linux

package journal

// setDirectIO always fails: direct I/O is only used on Linux.
func setDirectIO(uintptr, bool) bool { return false }
