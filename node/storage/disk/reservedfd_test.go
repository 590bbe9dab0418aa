package disk

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

// limitedFS limits the number of open files.
type limitedFS struct {
	vfs.FS
	left int
}

type countedFile struct {
	vfs.File
	fs *limitedFS
}

func (c countedFile) Close() error {
	c.fs.left++
	return c.File.Close()
}

func (s *limitedFS) take(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	if s.left == 0 {
		return nil, errors.Join(syscall.EMFILE, f.Close())
	}
	s.left--
	return countedFile{f, s}, nil
}

func (s *limitedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return s.take(s.FS.Create(name, c))
}

func (s *limitedFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return s.take(s.FS.Open(name, o...))
}

func (s *limitedFS) OpenDir(name string) (vfs.File, error) { return s.take(s.FS.OpenDir(name)) }

func (s *limitedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return s.take(s.FS.OpenReadWrite(name, c, o...))
}

func (s *limitedFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return s.take(s.FS.ReuseForWrite(from, to, c))
}

func TestReservedFDs(t *testing.T) {
	const files = 100
	under := &limitedFS{vfs.NewMem(), files}
	assert.OK(t, under.MkdirAll("/d", 0o755))
	s := NewReservedFDFS(under, "/d")
	if under.left != files-reservedFDs {
		t.Fatalf("%d files are left", under.left)
	}
	connections := under.left
	under.left = 0
	var open []vfs.File
	for name, f := range map[string]func() (vfs.File, error){
		"create": func() (vfs.File, error) { return s.Create("/d/a", vfs.WriteCategoryUnspecified) },
		"open":   func() (vfs.File, error) { return s.Open("/d") },
		"reuse": func() (vfs.File, error) {
			if f, err := vfs.FS(under.FS).Create("/d/old", vfs.WriteCategoryUnspecified); err != nil || f.Close() != nil {
				return nil, err
			}
			return s.ReuseForWrite("/d/old", "/d/new", vfs.WriteCategoryUnspecified)
		},
	} {
		file, err := f()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		open = append(open, file)
	}
	if _, err := under.Stat("/d/new"); err != nil {
		t.Error(err)
	}
	for range reservedFDs - len(open) {
		if _, err := s.OpenDir("/d"); err != nil {
			t.Error(err)
		}
	}
	if _, err := s.OpenDir("/d"); !TooManyFiles(err) {
		t.Errorf("without a reserve: %v", err)
	}
	under.left = connections // the connections are closed
	for range reservedFDs {
		f, err := s.Open("/d/a")
		if err != nil || f.Close() != nil {
			t.Fatal(err)
		}
	}
	if under.left != connections-reservedFDs {
		t.Errorf("got %d reserved files, want %d", connections-under.left, reservedFDs)
	}
	s.Close()
	if under.left != connections {
		t.Errorf("%d files of the reserve are left open", connections-under.left)
	}
}
