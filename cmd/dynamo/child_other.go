//go:build !unix

package main

import "syscall"

// childAttributes returns nil on systems without process groups and signals.
func childAttributes() *syscall.SysProcAttr { return nil }
