package door

import (
	"math"
	"syscall"

	"golang.org/x/sys/unix"
)

// refuseNewConnections binds a listener to a network interface that does not exist, and reports whether that worked. The
// kernel then refuses new connections as if the port were closed, but keeps the backlog, and completes the handshakes
// that have begun. Before Linux 5.7, it needs privileges.
func refuseNewConnections(l syscall.Conn) bool {
	raw, err := l.SyscallConn()
	if err != nil {
		return false
	}
	var bindErr error
	err = raw.Control(func(fd uintptr) {
		bindErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, math.MaxInt32)
	})
	return err == nil && bindErr == nil
}

// hasBacklog reports whether a listener has a connection to accept.
func hasBacklog(l syscall.Conn) bool {
	raw, err := l.SyscallConn()
	if err != nil {
		return false
	}
	ready := 0
	err = raw.Control(func(fd uintptr) {
		ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // no error hides a ready socket
	})
	return err == nil && ready > 0
}
