//go:build unix

package client

import "syscall"

const canCheckIdleConns = true

// isQuiet reports whether a socket is open and has nothing to read. It may consume a byte, but then the
// connection is unusable anyway.
func isQuiet(fd uintptr) bool {
	var buffer [1]byte
	_, err := syscall.Read(int(fd), buffer[:]) // the socket is in non-blocking mode
	return err == syscall.EAGAIN
}
