package launcher

import "syscall"

// childAttributes makes a node exit with its launcher, even if the launcher is killed. Each node gets
// its own process group, so it receives Ctrl-C only once, through the launcher.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
