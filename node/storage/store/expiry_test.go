package store

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

func expiringAt(deadlineMs uint64) updateFunc {
	return func(r Record) (Record, error) {
		v := causal.Value{Bytes: []byte("session"), ExpiresMs: deadlineMs}
		r.Object, _ = r.Object.PutWithHistory(r.Object.Basis(), testActor(1), v)
		return r, nil
	}
}

func openFormat3(t *testing.T, fs FS) *Store {
	s := mustOpen(t, testOptions(fs, 1))
	return s
}

func sweepAt(t *testing.T, w *sweeper, nowMs, wantExpired uint64) {
	t.Helper()
	w.nowMs = func() uint64 { return nowMs }
	before := w.store.ExpiredKeys()
	if err := w.sweep(t.Context()); err != nil || w.store.ExpiredKeys()-before != wantExpired {
		t.Fatalf("sweep at %d: %d keys expired, want %d; error %v", nowMs, w.store.ExpiredKeys()-before, wantExpired, err)
	}
}

func TestSweep(t *testing.T) {
	t.Run("enough memory", func(t *testing.T) { testSweep(t, 1<<20) })
	t.Run("little memory", func(t *testing.T) { testSweep(t, 1<<10) })
}

func testSweep(t *testing.T, maxLeafBytes int64) {
	const each = 1500 // several batches and pauses in one tree
	fs := vfs.NewMem()
	s := openFormat3(t, fs)
	defer func() { mustClose(t, s) }()
	s.expiry.maxLeafBytes = maxLeafBytes
	w := s.newSweeper(nil)
	for i := range 4 * each {
		mustUpdate(t, s, own(1, 1, numberedKey(i)), Buffered, expiringAt(uint64(i%4*10)))
	}
	mustUpdate(t, s, own(1, 1, numberedKey(1)), Buffered, expiringAt(20))
	if got := s.expiry.mu.leafBytes; got == 0 || got > maxLeafBytes {
		t.Errorf("the deadlines take %d bytes, want up to %d", got, maxLeafBytes)
	}
	sweepAt(t, w, 0, 0)
	sweepAt(t, w, 9, 0)
	sweepAt(t, w, 10, each-1)
	sweepAt(t, w, 20, each+1)

	mustClose(t, s)
	s = openFormat3(t, fs)
	sweepAt(t, s.newSweeper(nil), 30, each)
	wantValue(t, s, own(1, 1, numberedKey(0)), "session")
	wantValue(t, s, own(1, 1, numberedKey(3)), "")
	root, _ := s.TreeRoot(TreeID{Partition: 1, Keyspace: 1})
	if root.Count != 4*each {
		t.Errorf("got %d keys in the tree, want %d including the markers", root.Count, 4*each)
	}
	if left := s.expiry.trees(); len(left) > 0 || s.expiry.mu.leafBytes != 0 {
		t.Errorf("%v is still scheduled, with %d bytes", left, s.expiry.mu.leafBytes)
	}
}

func TestSweepReadsOnlyDueLeaves(t *testing.T) {
	const old, fresh = 2000, 10
	s := openFormat3(t, vfs.NewMem())
	defer mustClose(t, s)
	w := s.newSweeper(nil)
	for i := range old {
		mustUpdate(t, s, own(1, 1, numberedKey(i)), Buffered, expiringAt(10))
	}
	sweepAt(t, w, 10, old)
	for i := range fresh {
		if i == fresh/2 {
			assert.OK(t, s.writeBackAll())
		}
		mustUpdate(t, s, own(1, 1, numberedKey(old+i)), Buffered, expiringAt(20))
	}
	sweepAt(t, w, 20, fresh)
	if w.skipped > 2*fresh {
		t.Errorf("the expiry of %d keys read %d others", fresh, w.skipped)
	}
}

func TestDropFreesTreesAndDeadlines(t *testing.T) {
	s := openFormat3(t, vfs.NewMem())
	defer mustClose(t, s)
	w := s.newSweeper(nil)
	kept, dropped := own(1, 1, "k"), own(1, 2, "k")
	mustUpdate(t, s, kept, Buffered, expiringAt(10))
	mustUpdate(t, s, dropped, Buffered, expiringAt(10))
	assert.OK(t, s.DropKeyspaces([]uint64{dropped.Keyspace}))
	want := []TreeID{kept.Tree()}
	if !slices.Equal(s.Trees(), want) || !slices.Equal(s.expiry.trees(), want) || s.trees.usageOf(dropped.Keyspace) != nil {
		t.Errorf("got the trees %v and deadlines for %v, want %v", s.Trees(), s.expiry.trees(), want)
	}

	// A keyspace can be undeleted after this node has dropped it.
	mustUpdate(t, s, dropped, Buffered, expiringAt(20))
	sweepAt(t, w, 20, 2)
	mustVerify(t, s)
}

func TestExpiryDropsVersionLog(t *testing.T) {
	const versions = 3 * trimBatchEntries
	for _, byRepair := range []bool{false, true} {
		s := openFormat3(t, vfs.NewMem())
		ref, w, logged := own(1, 1, "session"), s.newSweeper(nil), dotRange(1, versions)
		mustUpdate(t, s, ref, Buffered, func(r Record) (Record, error) {
			r = withEvicted(r, 1, versions+10)
			r.Object = causal.Object{Context: causal.Context{{Actor: logged[0].Actor, Counter: versions - 1}}}
			r.Object, _ = r.Object.PutWithHistory(r.Object.Basis(), logged[0].Actor, causal.Value{ExpiresMs: 10})
			return r, nil
		})
		sweepAt(t, w, 9, 0)
		wantHistory(t, s, 1, dotRange(1, versions+10))
		if byRepair {
			mustUpdate(t, s, ref, Buffered, func(r Record) (Record, error) { return Record{Object: r.Object.Expire(10)}, nil })
			sweepAt(t, w, 9, 0)
		} else {
			sweepAt(t, w, 10, 1)
		}
		wantHistory(t, s, 1, dotRange(versions+1, versions+10))
		mustClose(t, s)
	}
}
