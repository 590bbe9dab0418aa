//go:build !unix

package launcher

import "syscall"

// childAttributes returns nil on systems without process groups and signals.
func childAttributes() *syscall.SysProcAttr { return nil }
