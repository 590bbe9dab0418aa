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
	"dynamo/internal/testenv"
)

// Failed flushes are retried with a delay. They stop the store only after a long period of I/O
// errors; running out of space or file descriptors does not.
func TestFailingFlushes(t *testing.T) {
	for cause, fatal := range map[error]bool{syscall.EIO: true, syscall.EMFILE: false, syscall.ENFILE: false, syscall.ENOSPC: false, syscall.EDQUOT: false} {
		t.Run(cause.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var broken atomic.Bool
				var tries atomic.Int64
				o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if !broken.Load() || op.Kind != errorfs.OpCreate || !strings.HasSuffix(op.Path, ".sst") {
						return nil
					}
					tries.Add(1)
					return cause
				})), 1)
				o.OnFatal = func(error) {}
				s, err := Open(o)
				assert.OK(t, err)
				mustUpdate(t, s, own(0, 1, "a"), Sync, write("v"))
				broken.Store(true)
				if _, err := database(t, s).AsyncFlush(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(backgroundTimeout - time.Second)
				if n := tries.Load(); s.failure() != nil || n < 50 || n > 100 {
					t.Errorf("after %d tries: %v", n, s.failure())
				}
				wait := testenv.Size(3*backgroundTimeout, time.Hour)
				time.Sleep(wait)
				if s.failure() != nil != fatal {
					t.Errorf("after another %v: %v", wait, s.failure())
				}
				broken.Store(false)
				if err := s.Close(); errors.Is(err, ErrFailed) != fatal {
					t.Error(err)
				}
				if fatal { // Close leaves the database of a failed store open
					if err := s.db.Close(); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}

// A compaction that cannot read its inputs fails before it creates a table. It must not spin.
func TestUnreadableTablesDelayCompactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxFailures = 1000
		var failures atomic.Int64
		failures.Store(maxFailures)
		s := mustOpen(t, testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") && failures.Add(1) < maxFailures {
				return syscall.EIO
			}
			return nil
		})), 1))
		synctest.Wait()
		failures.Store(0)
		for range 5 {
			mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
			assert.OK(t, s.checkpoint(s.waitFor))
		}
		time.Sleep(5 * time.Second)
		if n := failures.Swap(maxFailures); n == 0 || n >= maxFailures {
			t.Errorf("%d reads failed in 5 s", n)
		}
		time.Sleep(5 * time.Second)
	})
}
