package store

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

// slowTables blocks the creation of tables until free is closed. Other files are unaffected.
type slowTables struct {
	vfs.FS
	free chan struct{}
}

func (f slowTables) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-f.free
	}
	return f.FS.Create(name, c)
}

// While memtables cannot be flushed, writes return by their deadline and reads continue.
func TestWriteStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadline = 200 * time.Millisecond
		fs := slowTables{vfs.NewMem(), make(chan struct{})}
		o := testOptions(fs, 1)
		o.MemTableBytes = 2 << 20
		s := mustOpen(t, o)
		value := strings.Repeat("v", 1<<16)
		put := func(n int, within time.Duration) (time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			began := time.Now()
			_, err := s.Update(ctx, own(0, 1, numberedKey(n)), Sync, write(value))
			return time.Since(began), err
		}
		n := 0
		for ; s.stallError() == nil; n++ {
			if took, err := put(n, deadline); (err != nil && !errors.Is(err, ErrStalled)) || took > deadline {
				t.Fatalf("write %d: %v after %v", n, err, took)
			}
			synctest.Wait()
			if s.stallError() == nil { // a new memtable may not have been counted yet
				time.Sleep(pressureInterval)
				synctest.Wait()
			}
		}
		if n<<16 < o.MemTableBytes || n<<16 > memTableCount*o.MemTableBytes {
			t.Errorf("%d values were written before the stall", n)
		}
		if s.Stalled() != nil {
			t.Error("Stalled reported a stall before stallAfter")
		}
		if took, err := put(n, deadline); !errors.Is(err, ErrStalled) || took != deadline {
			t.Errorf("%v after %v, want a stall after %v", err, took, deadline)
		}
		if took, err := put(n, time.Hour); !errors.Is(err, ErrStalled) || took != stallAfter-deadline { // fails early so that another node can take the write
			t.Errorf("%v after %v, want a stall after %v", err, took, stallAfter-deadline)
		}
		time.Sleep(time.Millisecond)
		if err := s.Stalled(); !errors.Is(err, ErrStalled) {
			t.Errorf("stalled: got %v, want ErrStalled", err)
		}
		if err := applyOne(t.Context(), s, own(0, 1, "then"), Sync, write("v"), func(error) { t.Error("acknowledged") }); !errors.Is(err, ErrStalled) {
			t.Errorf("asynchronous write: got %v, want ErrStalled", err)
		}
		if errs := applyMany(t.Context(), s, []Ref{own(0, 1, "many")}, func(int, Record) (Record, error) { return withValue(Record{}, "v"), nil }); !errors.Is(errs[0], ErrStalled) {
			t.Errorf("many writes: %v", errs)
		}
		if st := s.Stats(); st.WriteStalls != 1 || st.Keys != int64(n) {
			t.Errorf("%d stalls, %d keys, want 1 and %d", st.WriteStalls, st.Keys, n)
		}
		wantValue(t, s, own(0, 1, numberedKey(0)), value)
		close(fs.free)
		synctest.Wait()
		if took, err := put(n, deadline); err != nil || took > pressureInterval || s.Stalled() != nil {
			t.Errorf("after the stall: %v after %v, %v", err, took, s.Stalled())
		}
	})
}

// Metadata bypasses the write stall, and a module can be larger than a small node's memtables. If
// pebble blocked such a write, the test would end in a deadlock.
func TestLargeMetadataDuringStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := slowTables{vfs.NewMem(), make(chan struct{})}
		defer close(fs.free)
		o := testOptions(fs, 1)
		o.MemTableBytes = 32 << 10
		s := mustOpen(t, o)
		for i := range 4 {
			assert.OK(t, s.PutMeta(numberedKey(i), make([]byte, 256<<10)))
		}
	})
}
