package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

func TestMakeDirExcludesOtherUsers(t *testing.T) {
	existing := t.TempDir()
	assert.OK(t, os.Chmod(existing, 0o755))
	assert.OK(t, MakeDir(vfs.Default, existing))
	assert.OK(t, MakeDir(vfs.Default, filepath.Join(existing, "n1", "db")))
	for dir, want := range map[string]os.FileMode{".": 0o005, "n1": 0, "n1/db": 0} {
		info, err := os.Stat(filepath.Join(existing, dir))
		assert.OK(t, err)
		if got := info.Mode() & 0o007; got != want {
			t.Errorf("%s: other users have the permissions %v, want %v", dir, got, want)
		}
	}
}
