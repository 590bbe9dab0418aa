package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/background"
)

// corruptionReports records the calls of OnCorrupt.
type corruptionReports struct {
	mu   sync.Mutex
	refs []string
}

func (h *corruptionReports) add(r Ref) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refs = append(h.refs, r.String())
}

func TestReplaceCorrupt(t *testing.T) {
	var h corruptionReports
	fs := vfs.NewCrashableMem()
	o := testOptions(fs, 1)
	o.OnCorrupt = h.add
	s := mustOpen(t, o)
	bad, good, none := own(0, 1, "bad"), own(0, 1, "good"), own(0, 1, "none")
	was := mustUpdate(t, s, bad, Sync, write("v"))
	mustUpdate(t, s, good, Sync, write("v"))
	keys := s.Stats().Keys
	putRaw(t, s, mustKey(t, bad), []byte("garbage of some length"))
	if _, err := s.Get(bad); !errors.Is(err, ErrCorrupt) || len(h.refs) != 1 || h.refs[0] != bad.String() {
		t.Errorf("Get: got %v with reports %q, want ErrCorrupt and one report", err, h.refs)
	}
	theirs := withValue(Record{Own: testActor(9)}, "theirs").Object
	for _, ref := range []Ref{good, none} {
		if ok, err := s.ReplaceCorrupt(t.Context(), ref, theirs); ok || err != nil {
			t.Errorf("%s: got %t, %v; want false, nil", ref, ok, err)
		}
	}
	if ok, err := s.ReplaceCorrupt(t.Context(), bad, causal.Object{}); ok || err == nil {
		t.Errorf("ReplaceCorrupt with an empty object: got %t, %v; want an error", ok, err)
	}
	if ok, err := s.ReplaceCorrupt(t.Context(), bad, theirs); !ok || err != nil {
		t.Fatalf("got %t, %v; want true, nil", ok, err)
	}
	wantValue(t, s, good, "v")
	wantValue(t, s, none, "")
	// The replacement is durable and does not reuse the actor of the lost record.
	after := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
	for _, s := range []*Store{s, after} {
		wantValue(t, s, bad, "theirs")
		if r, err := s.Get(bad); err != nil || !r.Own.IsZero() || r.Own == was.Own {
			t.Errorf("got %+v, %v; want a record without an actor", r, err)
		}
	}
	if got := s.Stats().Keys; got != keys {
		t.Errorf("%d keys, want %d", got, keys)
	}
}

const tableKeys = 400

// withCorruptTable returns a disk whose one table has a flipped bit in its data.
func withCorruptTable(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	noise := rand.NewChaCha8([32]byte{5})
	for i := range tableKeys {
		b := make([]byte, 1000)
		_, _ = noise.Read(b) // incompressible; never fails
		mustUpdate(t, s, own(0, 1, numberedKey(i)), Buffered, write(string(b)))
	}
	mustClose(t, s)
	flip(t, fs, largestTable(t, fs), 100_000)
	return fs
}

// compactUntilFailure compacts a corrupt table until the store fails. Compact returns its error
// before pebble notifies the store, and blocks once the store has failed, so it must be cancelled.
func compactUntilFailure(t *testing.T, s *Store) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	defer func() { cancel(); <-stopped }()
	go func() {
		defer close(stopped)
		select {
		case <-s.failed.ch:
		case <-ctx.Done():
		}
		cancel()
	}()
	for i := 0; s.failure() == nil; i++ {
		if err := s.db.Compact(ctx, []byte{0}, []byte{255}, false); (!pebble.IsCorruptionError(err) && s.failure() == nil) || i > maxReadFailures {
			t.Errorf("compaction: %v", err)
			return
		}
	}
}

// Pebble would otherwise retry the failed compaction in a tight loop.
func TestFailedStoreStopsCompacting(t *testing.T) {
	s, err := Open(testOptions(withCorruptTable(t), 2))
	assert.OK(t, err)
	mustUpdate(t, s, own(0, 1, numberedKey(0)), Buffered, write("overlaps the table, so that compaction rewrites it"))
	c := background.NewScheduler(s.failure)
	c.Register(1, s.db)
	ok, handle := c.TrySchedule()
	if full, _ := c.TrySchedule(); !ok || full {
		t.Fatalf("TrySchedule twice: got %t, %t; want true, false", ok, full)
	}
	handle.Done()
	if ok, handle = c.TrySchedule(); !ok {
		t.Fatal("no compaction was scheduled after the first one finished")
	}
	assert.OK(t, database(t, s).Flush())
	compactUntilFailure(t, s)
	handle.Done()
	if ok, _ = c.TrySchedule(); ok {
		t.Error("a compaction was scheduled after the store failed")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := s.db.Compact(ctx, []byte{0}, []byte{255}, false); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a compaction of the failed store: got %v, want context.DeadlineExceeded", err)
	}
}

// A corrupt record can be replaced or discarded even if its index entry is corrupt too.
func TestRepairWithCorruptIndexEntry(t *testing.T) {
	theirs := withValue(Record{Own: testActor(9)}, "theirs").Object
	for name, repair := range map[string]func(*Store, Ref) (bool, error){
		"theirs": func(s *Store, ref Ref) (bool, error) { return s.ReplaceCorrupt(t.Context(), ref, theirs) },
		"":       (*Store).DiscardCorrupt,
	} {
		s, ref := mustOpen(t, testOptions(vfs.NewMem(), 1)), own(0, 1, "k")
		mustUpdate(t, s, ref, Sync, write("v"))
		mustUpdate(t, s, own(0, 1, "other"), Sync, write("v"))
		assert.OK(t, markVerified(s))
		putRaw(t, s, mustKey(t, ref), []byte{1, 2})
		putRaw(t, s, record.IndexKey(ref.Tree(), ref.Key), []byte{1, 2})
		if ok, err := repair(s, ref); !ok || err != nil {
			t.Fatalf("%q: got %t, %v; want true, nil", name, ok, err)
		}
		wantValue(t, s, ref, name)
		if !needsVerification(s) {
			t.Error("a corrupt index entry did not trigger tree verification")
		}
		checkAll(t, s)
		mustVerify(t, s)
	}
}
