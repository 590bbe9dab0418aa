package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
)

// A sync that takes longer than a second makes the disk hang until it returns, and slow until a probe is fast.
func TestStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var syncTime atomic.Int64
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if isLogSync(op) || (op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, probeName)) {
				time.Sleep(time.Duration(syncTime.Load()))
			}
			return nil
		}))
		s := mustOpen(t, testOptions(fs, 1))
		expect := func(when string, isHung, isSlow bool) {
			t.Helper()
			if errors.Is(s.Stalled(), ErrStalled) != isHung || (s.Hung() != nil) != isHung || (s.Slow() != nil) != isSlow {
				t.Errorf("%s: Stalled is %v, Hung %v and Slow %v", when, s.Stalled(), s.Hung(), s.Slow())
			}
		}
		mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
		time.Sleep(time.Hour)
		expect("idle", false, false)

		syncTime.Store(int64(2 * time.Second))
		done := make(chan error, 1)
		go func() {
			_, err := s.Update(t.Context(), own(0, 1, "k"), Sync, write("w"))
			done <- err
		}()
		<-s.BecomesSlow()
		expect("during the sync", true, true)
		assert.OK(t, <-done)
		expect("after the sync", false, true)
		s.ProbeDisk()
		expect("after a slow probe", false, true)
		syncTime.Store(0)
		s.ProbeDisk()
		expect("after a fast probe", false, false)
	})
}
