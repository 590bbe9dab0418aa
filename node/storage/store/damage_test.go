package store

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/storage/disk"
)

var damageFlips = flag.Int("damage.flips", 6, "random bit flips per table in TestRepairTables")

// tableFiles returns the paths of the tables and blob files, smallest first.
func tableFiles(t *testing.T, fs FS) (paths []string) {
	t.Helper()
	names, err := fs.List(dbDir(fs, testDir))
	assert.OK(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob") {
			paths = append(paths, fs.PathJoin(dbDir(fs, testDir), name))
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return tableSize(t, fs, a) - tableSize(t, fs, b) })
	return paths
}

func tableSize(t *testing.T, fs FS, path string) int {
	t.Helper()
	info, err := fs.Stat(path)
	assert.OK(t, err)
	return int(info.Size())
}

func largestTable(t *testing.T, fs FS) string {
	t.Helper()
	paths := tableFiles(t, fs)
	return paths[len(paths)-1]
}

func layeredRef(i int) Ref { return own(ring.Partition(i%3), 1, numberedKey(i)) }

// layeredDisk returns a disk whose newer tables overwrite a quarter of the keys and remove another
// quarter, and the current value of each key.
func layeredDisk(t *testing.T) (FS, []string) {
	t.Helper()
	fs, values, noise := vfs.NewCrashableMem(), make([]string, 400), seeded(5)
	s := mustOpen(t, testOptions(fs, 1))
	for layer := range 2 {
		for i := range values {
			b := make([]byte, 200+i)
			_, _ = noise.Read(b)
			if layer == 0 || i%4 == 0 {
				values[i] = string(b)
				mustUpdate(t, s, layeredRef(i), Buffered, write(values[i]))
			} else if i%4 == 1 {
				values[i] = ""
				mustUpdate(t, s, layeredRef(i), Buffered, func(Record) (Record, error) { return Record{}, nil })
			}
		}
		mustUpdate(t, s, hintFor("n2", 0, 1, numberedKey(layer)), Buffered, write("hint"))
		assert.OK(t, s.PutMeta("cluster", fmt.Append(nil, layer)))
		if layer == 0 {
			mustClose(t, s)
			s = mustOpen(t, testOptions(fs, 1))
			assert.OK(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
		}
	}
	mustClose(t, s)
	return fs, values
}

// repairAndVerify checks that every key has its current value or fails, and returns how many fail.
func repairAndVerify(t *testing.T, fs FS, values []string) (damaged int) {
	t.Helper()
	assert.OK(t, disk.ReplaceFile(fs, dbDir(fs, testDir), damageMarker, nil))
	s := mustOpen(t, testOptions(fs, 2))
	if meta, _, err := s.Meta("cluster"); string(meta) != "1" {
		t.Errorf("metadata: %q, %v", meta, err)
	}
	checkAll(t, s)
	for i, want := range values {
		if _, err := s.Get(layeredRef(i)); errors.Is(err, record.ErrDamaged) && want != "" {
			damaged++
			_, err = s.ReplaceCorrupt(t.Context(), layeredRef(i), withValue(Record{}, want).Object)
			assert.OK(t, err)
		}
		if got := valueOf(t, s, layeredRef(i)); got != want {
			t.Fatalf("key %d has a wrong value of %d bytes, want %d bytes", i, len(got), len(want))
		}
	}
	for !s.KeysListed() {
		time.Sleep(time.Second)
	}
	mustVerify(t, s)
	assert.OK(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
	return damaged
}

func TestRepairTables(t *testing.T) {
	intact, values := layeredDisk(t)
	rng := rand.New(seeded(1))
	run := func(name string, maxDamaged int, damage func(*testing.T, FS)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := clone(t, intact)
				damage(t, fs)
				if n := repairAndVerify(t, fs, values); n > maxDamaged {
					t.Errorf("%d keys are damaged, want at most %d", n, maxDamaged)
				}
			})
		})
	}
	run("false alarm", 0, func(*testing.T, FS) {})
	run("three blocks", 45, func(t *testing.T, fs FS) {
		for path, i := largestTable(t, fs), 1; i <= 3; i++ {
			flip(t, fs, path, tableSize(t, fs, path)*i/5)
		}
	})
	const perLayer = 200 // no layer has more current values
	for _, path := range tableFiles(t, intact) {
		name, size := intact.PathBase(path), tableSize(t, intact, path)
		run(name+" missing", perLayer, func(t *testing.T, fs FS) { assert.OK(t, fs.Remove(path)) })
		run(name+" truncated", perLayer, func(t *testing.T, fs FS) {
			b, err := disk.ReadFile(fs, path, 1<<20)
			assert.OK(t, err)
			assert.OK(t, disk.ReplaceFile(fs, fs.PathDir(path), name, b[:size/2]))
		})
		for i := range testenv.Size(2, *damageFlips) {
			at := rng.IntN(size)
			if i%2 == 0 {
				at = size - 1 - at%2000 // index, filter, properties and footer
			}
			run(fmt.Sprint(name, " bit at ", at), perLayer, func(t *testing.T, fs FS) { flip(t, fs, path, at) })
		}
	}
}

func TestDamageIsFoundAndRepaired(t *testing.T) {
	fs := withCorruptTable(t)
	var fatal error
	o := testOptions(fs, 2)
	o.OnFatal = func(err error) { fatal = err }
	s, err := Open(o)
	assert.OK(t, err)
	before, tree := s.Identity(), own(0, 1, "").Tree()
	for range maxReadFailures {
		if _, err := s.CheckTree(t.Context(), tree, func(int) {}); err == nil {
			t.Fatal("the check passed")
		}
	}
	if !errors.Is(fatal, ErrNeedsRepair) {
		t.Fatalf("fatal error: got %v, want ErrNeedsRepair", fatal)
	}

	s = mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 3))
	if id := s.Identity(); !s.Repaired() || s.CleanBoot() || id.Node != before.Node || id.Incarnation <= before.Incarnation {
		t.Errorf("identity %+v after %+v, repaired %t, clean %t", id, before, s.Repaired(), s.CleanBoot())
	}
	check, err := s.CheckTree(t.Context(), tree, func(int) {})
	if n := len(check.Damaged); err != nil || n == 0 || n > tableKeys/10 || check.Copies != tableKeys {
		t.Fatalf("%d of %d copies are damaged: %v", n, check.Copies, err)
	}
	for _, ref := range check.Damaged {
		if _, err := s.Update(t.Context(), ref, Sync, write("early")); !errors.Is(err, record.ErrDamaged) {
			t.Errorf("write of a damaged key: got %v, want record.ErrDamaged", err)
		}
		_, err := s.MarkLost(ref)
		assert.OK(t, err)
		if _, err := s.Get(ref); !errors.Is(err, record.ErrLost) {
			t.Errorf("read of a lost key: got %v, want record.ErrLost", err)
		}
		mustUpdate(t, s, ref, Sync, write("new"))
		if marked, err := s.MarkLost(ref); marked || err != nil {
			t.Errorf("an intact key was marked as lost: %v", err)
		}
		wantValue(t, s, ref, "new")
	}
	mustVerify(t, s)
}
