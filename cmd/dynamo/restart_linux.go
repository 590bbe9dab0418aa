package main

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

// prepareRestart returns a function that runs the program again in this process. Call it first in
// main: only the initial thread has the parent death signal, which must survive the restart.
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
