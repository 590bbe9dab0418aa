//go:build unix

package fileowner

import (
	"io/fs"
	"os"
	"syscall"
)

func chown(f *os.File, previous fs.FileInfo) error {
	current, err := f.Stat()
	if err != nil {
		return err
	}
	have, want := current.Sys().(*syscall.Stat_t), previous.Sys().(*syscall.Stat_t)
	if have.Uid == want.Uid && have.Gid == want.Gid { // some file systems refuse every chown
		return nil
	}
	return f.Chown(int(want.Uid), int(want.Gid))
}
