//go:build !linux

package main

import (
	"os"
	"syscall"
)

// prepareRestart returns a function that runs the program again in this process.
func prepareRestart() func() error {
	return func() error {
		path, err := os.Executable()
		if err != nil {
			return err
		}
		return syscall.Exec(path, os.Args, os.Environ())
	}
}
