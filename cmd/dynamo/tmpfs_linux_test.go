package main

import (
	"os"
	"syscall"
)

func mountTmpfs(dir, size string) error {
	return syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size)
}

func allocateFile(f *os.File, sizeBytes int64) error {
	return syscall.Fallocate(int(f.Fd()), 0, 0, sizeBytes)
}
