//go:build !linux

package main

import (
	"errors"
	"os"
)

// The tests of full disks treat other systems like a Linux user who may not mount a file system.

func mountTmpfs(string, string) error { return errors.ErrUnsupported }

func allocateFile(*os.File, int64) error { return errors.ErrUnsupported }
