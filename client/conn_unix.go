//go:build unix

package client

import (
	"net"
	"syscall"
)

const canCheckIdleConns = true

// newQuietCheck returns the function conn.isQuiet. It may consume a byte, but then the connection is
// unusable anyway.
func newQuietCheck(socket net.Conn) func() bool {
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		return func() bool { return false }
	}
	var (
		buffer  [1]byte
		readErr error
	)
	read := func(fd uintptr) {
		_, readErr = syscall.Read(int(fd), buffer[:]) // the socket is in non-blocking mode
	}
	return func() bool { return raw.Control(read) == nil && readErr == syscall.EAGAIN }
}
