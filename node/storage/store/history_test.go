package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

func dotRange(from, to uint64) causal.Dots {
	return causal.Dots{{Actor: testActor(1), From: from, To: to}}
}

// loggedVersion returns a version of format 2 with 1000 incompressible bytes.
func loggedVersion(d causal.Dot) causal.Version {
	value := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{byte(d.Counter), byte(d.Counter >> 8)}).Read(value) // never fails
	history := &causal.History{Seen: causal.Basis{Context: causal.Context{causal.Seen(d)}}, Weight: 1000}
	return causal.Version{Value: causal.Value{Bytes: value}, Label: causal.DotsOf(d), History: history}
}

func withEvicted(r Record, from, to uint64) Record {
	for d := range dotRange(from, to).All() {
		r.Evicted = append(r.Evicted, loggedVersion(d))
	}
	return r
}

// logRange logs the dots from..to in one update.
func logRange(t testing.TB, s *Store, keyspace, from, to uint64) {
	t.Helper()
	mustUpdate(t, s, own(0, keyspace, "k"), Buffered, func(r Record) (Record, error) {
		return withEvicted(withValue(r, "v"), from, to), nil
	})
}

// readHistory returns the subset of dots that is in the log, and checks order and content.
func readHistory(t *testing.T, s *Store, keyspace uint64, dots causal.Dots) causal.Dots {
	t.Helper()
	var found []causal.Dot
	assert.OK(t, s.History(keyspace, dots, func(d causal.Dot, entry []byte) bool {
		if !bytes.Equal(entry, causal.AppendLogEntry(nil, loggedVersion(d))) {
			t.Errorf("wrong entry for %s", d)
		}
		if len(found) > 0 && found[len(found)-1].Compare(d) >= 0 {
			t.Errorf("%s is out of order", d)
		}
		found = append(found, d)
		return true
	}))
	return causal.DotsOf(found...)
}

func wantHistory(t *testing.T, s *Store, keyspace uint64, want causal.Dots) {
	t.Helper()
	if got := readHistory(t, s, keyspace, dotRange(1, 1<<62)); got.Compare(want) != 0 {
		t.Fatalf("log of keyspace %d has %v, want %v", keyspace, []causal.Range(got), []causal.Range(want))
	}
}

// checkHistoryBytes compares the reported size with a scan.
func checkHistoryBytes(t *testing.T, s *Store) {
	t.Helper()
	var size int64
	assert.OK(t, s.each(historySpan().Start, historySpan().End, func(it *pebble.Iterator) (bool, error) {
		value, err := it.ValueAndErr()
		size += int64(len(it.Key()) + len(value))
		return true, err
	}))
	if got := s.HistoryStats().Bytes; got != size {
		t.Fatalf("the log reports %d bytes and has %d", got, size)
	}
}

type updateFunc = func(Record) (Record, error)

// forEachUpdatePath runs test for a replica and for a hint.
func forEachUpdatePath(t *testing.T, test func(t *testing.T, ref Ref, update func(*Store, updateFunc) error)) {
	for name, ref := range map[string]Ref{"replica": own(0, 1, "k"), "hint": hintFor("n2", 0, 1, "k")} {
		t.Run(name, func(t *testing.T) {
			test(t, ref, func(s *Store, fn updateFunc) error {
				r, err := s.Update(t.Context(), ref, Sync, fn)
				if r.Evicted != nil {
					t.Error("Update returned evicted versions")
				}
				return err
			})
		})
	}
}

func TestHistoryIsAsDurableAsTheUpdate(t *testing.T) {
	forEachUpdatePath(t, func(t *testing.T, ref Ref, update func(*Store, updateFunc) error) {
		fs := vfs.NewCrashableMem()
		s := mustOpen(t, testOptions(fs, 1))
		remove := func(Record) (Record, error) { return Record{}, nil }
		for i, step := range []struct {
			fn   updateFunc
			want string
		}{{noChange, ""}, {write("v"), "v"}, {noChange, "v"}, {remove, ""}} {
			n := uint64(i + 1)
			assert.OK(t, update(s, func(r Record) (Record, error) {
				if r.Evicted != nil {
					t.Error("evicted versions were cached")
				}
				r, err := step.fn(r)
				return withEvicted(r, n, n), err
			}))
			crashed := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
			wantValue(t, crashed, ref, step.want)
			wantHistory(t, crashed, 1, dotRange(1, n))
			checkHistoryBytes(t, crashed)
		}
	})
}

func TestHistoryReadsRanges(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	refs := []Ref{own(0, 1, "a"), own(0, 2, "b"), own(1, 1, "c")}
	assert.OK(t, errors.Join(applyMany(t.Context(), s, refs, func(i int, r Record) (Record, error) {
		return withEvicted(r, uint64(100*i+1), uint64(100*i+100)), nil
	})...))
	checkHistoryBytes(t, s)
	wantHistory(t, s, 2, dotRange(101, 200))
	logRange(t, s, 1, 90, 95) // a second time
	putRaw(t, s, record.AppendHistoryKey(nil, 1, causal.Dot{Actor: testActor(1), Counter: 250}), []byte("damaged"))
	asked := dotRange(3, 3).Union(dotRange(90, 260)).Union(causal.Dots{{Actor: testActor(2), From: 1, To: 9}})
	want := dotRange(3, 3).Union(dotRange(90, 100)).Union(dotRange(201, 249)).Union(dotRange(251, 260))
	if got := readHistory(t, s, 1, asked); got.Compare(want) != 0 {
		t.Errorf("found %v", []causal.Range(got))
	}
	calls := 0
	assert.OK(t, s.History(1, asked, func(causal.Dot, []byte) bool { calls++; return false }))
	if calls != 1 {
		t.Errorf("%d calls of a callback that returns false, want 1", calls)
	}
}

func TestHistoryLogsDeliveredHints(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	versions := withEvicted(Record{}, 1, 2).Evicted
	versions[1].Live = versions[1].Label
	o := causal.Object{Context: versions[1].History.Seen.Context, Versions: versions[1:], Past: versions[:1]}
	o, _ = o.Put(nil, testActor(1), causal.Value{}) // a sibling without a history
	ref := hintFor("n2", 0, 1, "k")
	mustUpdate(t, s, ref, Sync, func(Record) (Record, error) { return Record{Object: o}, nil })
	if ok, err := deleteOneHint(s, ref, o.Hash()); !ok || err != nil {
		t.Fatal(ok, err)
	}
	wantHistory(t, mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2)), 1, dotRange(1, 2))
}

func BenchmarkHistory(b *testing.B) {
	s := mustOpen(b, testOptions(vfs.NewMem(), 1))
	logRange(b, s, 1, 1, 1000)
	b.ReportAllocs()
	for b.Loop() {
		assert.OK(b, s.History(1, dotRange(501, 600), func(causal.Dot, []byte) bool { return true }))
	}
}
