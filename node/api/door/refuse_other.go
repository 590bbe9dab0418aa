//go:build !linux

package door

import "syscall"

// refuseNewConnections always fails: elsewhere, only closing a listener makes the kernel refuse connections.
func refuseNewConnections(syscall.Conn) bool { return false }
