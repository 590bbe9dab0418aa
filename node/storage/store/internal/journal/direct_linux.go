package journal

import "syscall"

// setDirectIO turns direct I/O on or off, and reports whether the file system accepted that.
func setDirectIO(fd uintptr, on bool) bool {
	var flags uintptr
	if on {
		flags = syscall.O_DIRECT
	}
	_, _, errno := syscall.Syscall(syscall.SYS_FCNTL, fd, syscall.F_SETFL, flags)
	return errno == 0
}
