//go:build !linux

package door

import "syscall"

// refuseNewConnections always fails: elsewhere, only closing a listener makes the kernel refuse connections.
func refuseNewConnections(syscall.Conn) bool { return false }

// hasBacklog is always false, because a draining Door has closed its listener.
func hasBacklog(syscall.Conn) bool { return false }
