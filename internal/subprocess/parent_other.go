//go:build !linux

package subprocess

import "syscall"

func killWithParent(*syscall.SysProcAttr) {}
