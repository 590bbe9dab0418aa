package main

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

// prepareRestart returns a function that re-executes the program in this process and preserves its
// parent death signal (PR_SET_PDEATHSIG). Call it first in main, because that setting can be read
// only on the initial thread.
func prepareRestart() func() error {
	var signal int32
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0)
	return func() error {
		path, err := os.Executable()
		if err != nil {
			return err
		}
		runtime.LockOSThread()
		if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(signal), 0); errno != 0 {
			return errno
		}
		return syscall.Exec(path, os.Args, os.Environ())
	}
}
