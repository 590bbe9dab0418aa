package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
)

func TestCountKeysDuringWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var onRead atomic.Pointer[func()]
		o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
				if f := onRead.Swap(nil); f != nil {
					(*f)()
				}
			}
			return nil
		})), 1)
		s, id := mustOpen(t, o), TreeID{Keyspace: 1}
		for i := range 1000 {
			mustUpdate(t, s, own(0, 1, numberedKey(i)), Buffered, write("v"))
		}
		mustClose(t, s)
		s = mustOpen(t, o)
		if _, known := s.KeyCounts(id); known {
			t.Fatal("the counts are known without a scan")
		}
		a, b := own(0, 1, numberedKey(1)), own(0, 1, numberedKey(2))
		mustUpdate(t, s, a, Buffered, sibling("s"))
		mustUpdate(t, s, b, Buffered, sibling("s"))
		synctest.Wait()
		onRead.Store(new(func() { mustUpdate(t, s, b, Buffered, remove) }))
		assert.OK(t, s.CountKeys(id))
		if got, known := s.KeyCounts(id); !known || got != (KeyCounts{Live: 999, Conflicts: 1}) {
			t.Errorf("got %+v, known %t; want 999 live keys and 1 conflict", got, known)
		}
	})
}
