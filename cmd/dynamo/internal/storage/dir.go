package storage

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Dir is a Storage in a local directory. Only their owner can read its files.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

// Put implements Storage.
func (d Dir) Put(_ context.Context, name string, data []byte) error {
	dir := filepath.Dir(d.path(name))
	if err := makeDir(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "*.tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(name))
	}
	if err != nil {
		_ = os.Remove(f.Name()) // otherwise prune removes it
		return err
	}
	return syncDir(dir)
}

// makeDir is like os.MkdirAll, but also syncs the parent of each new directory.
func makeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(parent)
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// Read implements Storage.
func (d Dir) Read(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, size)
	_, err = io.ReadFull(io.NewSectionReader(f, offset, size), b)
	return b, cmp.Or(err, ctx.Err())
}

// List implements Storage.
func (d Dir) List(_ context.Context, dir string) (files []File, err error) {
	err = fs.WalkDir(os.DirFS(string(d)), dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var info fs.FileInfo
			if info, err = os.Stat(d.path(name)); err == nil {
				files = append(files, File{name, info.Size()})
			}
		}
		return ignoreMissing(err) // another process may be renaming or deleting files
	})
	return files, err
}

// Delete implements Storage. It also removes the file's directory if that becomes empty.
func (d Dir) Delete(_ context.Context, name string) error {
	dir := filepath.Dir(d.path(name))
	err := cmp.Or(os.Remove(d.path(name)), syncDir(dir))
	_ = os.Remove(dir)
	return ignoreMissing(err)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
