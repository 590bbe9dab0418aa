package disk

import (
	"errors"
	"io"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a file system: the disk, or memory in a simulation.
type FS = vfs.FS

// ReadFile reads at most limit bytes of a file.
func ReadFile(fs FS, path string, limit int64) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, limit))
	return b, errors.Join(err, f.Close())
}

// ReplaceFile atomically and durably replaces a file by renaming a synced temporary file.
func ReplaceFile(fs FS, dir, name string, b []byte) error {
	tmp := fs.PathJoin(dir, name+".tmp")
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(tmp, fs.PathJoin(dir, name)); err != nil {
		return err
	}
	return SyncDir(fs, dir)
}

// Reserve creates NAME.reserve, which holds space for [ReplaceUsingReserve]. It reserves len(b)
// bytes, so all later contents of the named file must have that size.
func Reserve(fs FS, dir, name string, b []byte) error {
	path := fs.PathJoin(dir, name+".reserve")
	if _, err := fs.Stat(path); err == nil {
		return nil
	}
	return overwrite(fs, path, b)
}

// ReplaceUsingReserve is like ReplaceFile but uses the file created by [Reserve] if the disk is full.
func ReplaceUsingReserve(fs FS, dir, name string, b []byte) error {
	err := ReplaceFile(fs, dir, name, b)
	if err == nil || !NoSpace(err) {
		return err
	}
	reserve := fs.PathJoin(dir, name+".reserve")
	if overwrite(fs, reserve, b) != nil {
		return err
	}
	if err := fs.Rename(reserve, fs.PathJoin(dir, name)); err != nil {
		return err
	}
	return SyncDir(fs, dir)
}

// overwrite writes and syncs a file in place, creating it if necessary.
func overwrite(fs FS, path string, b []byte) error {
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// NoSpace reports whether err indicates a full disk or an exceeded quota.
func NoSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// IOError reports whether err comes from the device, or from a checksum of the file system.
func IOError(err error) bool {
	return err != nil && (errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG))
}

// MakeDir creates dir and its parents, and syncs the new directory entries so that a crash cannot
// make a synced file unreachable. Only the owner and the group can enter new directories; existing ones keep their mode.
func MakeDir(fs FS, dir string) error {
	var parents []string
	for p := fs.PathDir(dir); ; p = fs.PathDir(p) {
		parents = append(parents, p)
		if _, err := fs.Stat(p); err == nil || fs.PathDir(p) == p {
			break
		}
	}
	if err := fs.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	for _, p := range parents {
		if err := SyncDir(fs, p); err != nil {
			return err
		}
	}
	return nil
}

// SyncDir makes the names in a directory durable.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Allocate atomically creates a file that occupies n bytes of disk space. Preallocation may be a
// no-op, so Allocate checks the free space and writes the bytes if necessary.
func Allocate(fs FS, dir, name string, n int64, free func() (int64, error)) (err error) {
	tmp := fs.PathJoin(dir, name+".tmp")
	before, err := free()
	if err != nil {
		return err
	}
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, fs.Remove(tmp))
		}
	}()
	err = f.Preallocate(0, n)
	after, freeErr := free()
	if err != nil || freeErr != nil || before-after < n/2 {
		err = fill(f, n)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(tmp, fs.PathJoin(dir, name)); err != nil {
		return err
	}
	return SyncDir(fs, dir)
}

// fill writes n bytes that do not compress.
func fill(f vfs.File, n int64) error {
	block := make([]byte, 1<<16)
	for x := uint64(1); n > 0; n -= int64(len(block)) {
		for i := range block { // xorshift64 (Marsaglia 2003)
			x ^= x << 13
			x ^= x >> 7
			x ^= x << 17
			block[i] = byte(x)
		}
		if _, err := f.Write(block[:min(int64(len(block)), n)]); err != nil {
			return err
		}
	}
	return nil
}
