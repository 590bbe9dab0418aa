package store

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
	"dynamo/tests/cputime"
)

func TestDamagedLargeValueIsRepairedQuickly(t *testing.T) {
	fs, values, noise := vfs.NewCrashableMem(), make([]string, 5), seeded(5)
	s := mustOpen(t, testOptions(fs, 1))
	for i := range values {
		b := make([]byte, 500<<10)
		_, _ = noise.Read(b) // never fails
		values[i] = string(b)
		mustUpdate(t, s, layeredRef(i), Buffered, write(values[i]))
	}
	mustClose(t, s)
	path := largestTable(t, fs)
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	assert.OK(t, err)
	_, err = f.WriteAt(make([]byte, 64), int64(tableSize(t, fs, path)/2+20000))
	assert.OK(t, errors.Join(err, f.Sync(), f.Close()))

	check := cputime.Limit(t, 3*time.Second)
	s, err = Open(testOptions(fs, 2))
	assert.OK(t, err)
	for range maxReadFailures {
		for i := range values {
			_, _ = s.Get(layeredRef(i)) // one of them fails the store
		}
	}
	if err := s.Close(); !errors.Is(err, ErrNeedsRepair) {
		t.Fatalf("got %v, want ErrNeedsRepair", err)
	}
	s = mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 3))
	check("finding and repairing the damage")

	damaged := 0
	for i, want := range values {
		if _, err := s.Get(layeredRef(i)); errors.Is(err, record.ErrDamaged) {
			damaged++
		} else if valueOf(t, s, layeredRef(i)) != want {
			t.Errorf("key %d has a wrong value", i)
		}
	}
	if damaged != 1 {
		t.Errorf("%d keys are damaged, want 1", damaged)
	}
}
