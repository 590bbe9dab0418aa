package store

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/storage/disk"
)

func TestInaccessibleDatabaseIsNotSetAside(t *testing.T) {
	for _, tt := range []struct {
		file string
		op   errorfs.OpKind
		err  error
	}{
		{"MANIFEST-", errorfs.OpOpen, syscall.EACCES},
		{"OPTIONS-", errorfs.OpOpen, syscall.EPERM},
		{".log", errorfs.OpOpen, syscall.EACCES},
		{".sst", errorfs.OpOpen, syscall.EACCES},
		{"MANIFEST-", errorfs.OpOpen, syscall.EMFILE},
		{".log", errorfs.OpCreate, syscall.ENOSPC},
		{".log", errorfs.OpCreate, syscall.EROFS},
		{"/db/", errorfs.OpCreate, syscall.EACCES},
	} {
		t.Run(tt.file+" "+tt.err.Error(), func(t *testing.T) {
			mem := vfs.NewMem()
			s := mustOpen(t, testOptions(mem, 1))
			mustUpdate(t, s, own(0, 1, "flushed"), Sync, write("v"))
			assert.OK(t, database(t, s).Flush())
			mustUpdate(t, s, own(0, 1, "logged"), Sync, write("v"))
			mustClose(t, s)

			o := testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == tt.op && strings.Contains(op.Path, tt.file) {
					return &fs.PathError{Op: "open", Path: op.Path, Err: tt.err}
				}
				return nil
			})), 2)
			o.SetAside = "db.aside"
			s, err := Open(o)
			if err == nil {
				mustClose(t, s)
				t.Fatal("Open succeeded")
			}
			if !errors.Is(err, tt.err) || errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), tt.file) {
				t.Errorf("Open: %v; want the file and the cause, and no advice to reset", err)
			}
			s = mustOpen(t, testOptions(mem, 3))
			wantValue(t, s, own(0, 1, "flushed"), "v")
			wantValue(t, s, own(0, 1, "logged"), "v")
		})
	}
}

func TestOnlyCopyIsNotReplacedByAnEmptyDatabase(t *testing.T) {
	o := testOptions(vfs.Default, 1)
	o.Dir, o.OnlyCopy, o.Space = t.TempDir(), true, SpaceLimits{MinFreeBytes: 1 << 20, MinFreePercent: 1}
	assert.OK(t, mustOpen(t, o).Close())
	assert.OK(t, o.FS.RemoveAll(dbDir(o.FS, o.Dir)))
	for range 2 {
		if _, err := Open(o); err == nil || !strings.Contains(err.Error(), "is missing") {
			t.Fatalf("got %v, want a refusal", err)
		}
	}
	assert.OK(t, o.FS.Remove(o.FS.PathJoin(o.Dir, disk.IdentityName)))
	assert.OK(t, mustOpen(t, o).Close())
}
