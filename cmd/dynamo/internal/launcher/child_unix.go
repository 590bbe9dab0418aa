//go:build unix && !linux

package launcher

import "syscall"

// childAttributes gives a node its own process group, so it receives Ctrl-C only once, through the
// launcher.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
