package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/tablefs"
)

func TestUnreadableBlockIsRepaired(t *testing.T) {
	intact, values := layeredDisk(t)
	for name, find := range map[string]func(*testing.T, *Store){
		"by reads": func(_ *testing.T, s *Store) {
			for i := range values {
				_, _ = s.Get(layeredRef(i))
			}
		},
		"by a compaction": compactUntilFailure,
	} {
		t.Run(name, func(t *testing.T) {
			mem, path := readFiles(t, intact).disk(t), largestTable(t, intact)
			sectors := map[string]int64{path: int64(tableSize(t, intact, path) / 2)}
			s, err := Open(testOptions(&badSectorFS{mem, sectors}, 2))
			assert.OK(t, err)
			for i := range 2 { // a compaction must rewrite the table, and not only move it
				mustUpdate(t, s, hintFor("n2", 0, 1, numberedKey(i)), Sync, write("new"))
			}
			find(t, s)
			if err := s.Close(); !errors.Is(err, ErrNeedsRepair) || s.Stats().Corrupt == 0 {
				t.Fatalf("got %v and %d corruptions, want ErrNeedsRepair", err, s.Stats().Corrupt)
			}

			s = mustOpen(t, testOptions(&badSectorFS{mem.CrashClone(vfs.CrashCloneCfg{}), sectors}, 3))
			damaged := 0
			for i, want := range values {
				if _, err := s.Get(layeredRef(i)); errors.Is(err, record.ErrDamaged) {
					damaged++
				} else if valueOf(t, s, layeredRef(i)) != want {
					t.Errorf("key %d has a wrong value", i)
				}
			}
			if !s.Repaired() || damaged == 0 || damaged > len(values)/10 {
				t.Errorf("repaired: %t, %d of %d keys are damaged", s.Repaired(), damaged, len(values))
			}
			assert.OK(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
		})
	}
}

// A repair gives up blocks, so it must not follow errors that pass, or that affect the whole disk.
func TestOtherIOErrorsAreNotDamage(t *testing.T) {
	intact, values := layeredDisk(t)
	isRead := func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileReadAt }
	var reads atomic.Int64
	for name, tt := range map[string]struct {
		fails     func(errorfs.Op) bool
		wholeDisk bool
	}{
		"single reads": {func(op errorfs.Op) bool { return isRead(op) && reads.Add(1)%7 == 0 }, false},
		"all reads":    {isRead, true},
		"all but cached reads": {func(op errorfs.Op) bool {
			return (isRead(op) && op.Offset > 0) || op.Kind == errorfs.OpFileSync
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var broken atomic.Bool
				o := testOptions(errorfs.Wrap(clone(t, intact), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if broken.Load() && tt.fails(op) {
						return syscall.EIO
					}
					return nil
				})), 2)
				s := mustOpen(t, o)
				synctest.Wait()
				broken.Store(true)
				failed := 0
				for i := range values {
					if _, err := s.Get(layeredRef(i)); errors.Is(err, tablefs.ErrDiskFailed) {
						failed++
					} else if err != nil {
						t.Fatal(err)
					}
				}
				if failed > 0 != tt.wholeDisk || s.Stats().Corrupt > 0 {
					t.Errorf("%d reads failed, %d corruptions", failed, s.Stats().Corrupt)
				}
				broken.Store(false)
				mustClose(t, s)

				if tt.wholeDisk {
					broken.Store(true)
					o.SetAside = "db.aside"
					if _, err := Open(o); err == nil || errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "replace the disk") {
						t.Errorf("Open: got %v, want the advice to replace the disk", err)
					}
					broken.Store(false)
				}
				s = mustOpen(t, o)
				for i, want := range values {
					wantValue(t, s, layeredRef(i), want)
				}
			})
		})
	}
}

func TestFailedDiskStopsTheStoreWithAdvice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		s, err := Open(testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken.Load() && op.Kind == errorfs.OpFileReadAt {
				return syscall.EIO
			}
			return nil
		})), 1))
		assert.OK(t, err)
		// Pebble repeats a failed first scan of table statistics without a pause, which would stop virtual time.
		synctest.Wait()
		broken.Store(true)
		for range 5 {
			assert.OK(t, errors.Join(s.PutMeta("note", nil), s.checkpoint(s.waitFor)))
		}
		time.Sleep(2 * backgroundTimeout)
		if err := s.Close(); errors.Is(err, ErrNeedsRepair) || !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), "replace the disk") {
			t.Errorf("got %v, want the advice to replace the disk", err)
		}
		broken.Store(false)
		s.ops.Wait()
		closeFailed(s)
	})
}
