package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/causal"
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
	assert.OK(t, s.MarkFormat3())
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
	const each = 1500 // several batches and pauses in one tree
	fs := vfs.NewMem()
	s := openFormat3(t, fs)
	defer func() { mustClose(t, s) }()
	w := s.newSweeper(nil)
	for i := range 4 * each {
		mustUpdate(t, s, own(1, 1, numberedKey(i)), Buffered, expiringAt(uint64(i%4*10)))
	}
	mustUpdate(t, s, own(1, 1, numberedKey(1)), Buffered, expiringAt(20))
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
	if left := s.expiry.trees(); len(left) > 0 {
		t.Errorf("%v is still scheduled", left)
	}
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
