package store

import (
	"encoding/binary"
	"errors"
	"flag"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/ring"
	"dynamo/tests/cputime"
)

// numberedWrite returns the key and the receipt of the n-th write to one of 2,000 keys.
func numberedWrite(n int) (Ref, causal.Receipt) {
	const keys, partitions = 2000, 64
	hash := causal.HashOf(binary.BigEndian.AppendUint64(nil, uint64(n)))
	r := causal.Receipt{ID: causal.WriteID(hash), Request: uint64(n) * 0x9e3779b97f4a7c15, Dot: causal.Dot{Actor: testActor(1), Counter: uint64(n) + 1}}
	return own(ring.Partition(n%keys%partitions), 1, numberedKey(n%keys)), r
}

// findsReceipt is like hasReceipt, but does not scan, and so leaves dirty receipts in memory.
func findsReceipt(t testing.TB, s *Store, ref Ref, r causal.Receipt) bool {
	ids := []causal.WriteID{r.ID}
	found, err := s.Receipts(ref, ids)
	if err != nil {
		t.Fatal(err)
	}
	return len(found) == 1 && found[0] == r && s.MayHaveReceipts(ref, ids)
}

// keyedWrite does what a replica does for the n-th write: it looks for the receipt, and stores a value with it.
func keyedWrite(t testing.TB, s *Store, n int, value string) {
	ref, receipt := numberedWrite(n)
	if findsReceipt(t, s, ref, receipt) {
		t.Fatalf("write %d has a receipt before it is stored", n)
	}
	err := applyOne(t.Context(), s, ref, Buffered, func(r Record) (Record, error) {
		r = withValue(r, value)
		r.Receipts = []causal.Receipt{receipt}
		return r, nil
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
}

// The filter is rebuilt twice during the writes, and again after each restart.
func TestReceiptFilterGrowsAndSurvivesRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 3 * minFilterWords * receiptsPerWord
		wantAllReceipts := func(s *Store) {
			t.Helper()
			for n := range writes {
				if ref, r := numberedWrite(n); !findsReceipt(t, s, ref, r) {
					t.Fatalf("receipt %d is missing", n)
				}
			}
		}
		wantEffectiveFilter := func(s *Store) {
			t.Helper()
			synctest.Wait()
			passed := 0
			for n := range writes {
				if ref, r := numberedWrite(writes + n); s.MayHaveReceipts(ref, []causal.WriteID{r.ID}) {
					passed++
				}
			}
			if passed > writes/40 {
				t.Errorf("%d of %d absent receipts pass the filter", passed, writes)
			}
		}

		fs := vfs.NewCrashableMem()
		s := mustOpen(t, testOptions(fs, 1))
		for n := range writes {
			keyedWrite(t, s, n, "v")
		}
		wantEffectiveFilter(s)
		wantAllReceipts(s)

		assert.OK(t, s.Flush(t.Context()))
		s = mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
		wantAllReceipts(s) // also during the rebuild
		wantEffectiveFilter(s)
		wantAllReceipts(s)
	})
}

// A rebuild must keep the receipts that are added during its scan. If it fails, it must exclude none.
func TestReceiptFilterRebuild(t *testing.T) {
	stored, concurrent, absent := []byte("\x01stored."), []byte("\x02concurr"), []byte("\x03absent.")
	var f receiptFilter
	f.initUnknown(1)
	if !f.needsRebuild() || !f.mayContain(stored) {
		t.Fatal("an unknown filter needs no rebuild, or excludes a receipt")
	}

	errScan := errors.New("scan failed")
	err := f.rebuild(func(func([]byte)) error { return errScan })
	if !errors.Is(err, errScan) || f.needsRebuild() || !f.mayContain(stored) {
		t.Fatalf("after a failed scan: got %v, needsRebuild %t, mayContain %t", err, f.needsRebuild(), f.mayContain(stored))
	}

	assert.OK(t, f.rebuild(func(add func([]byte)) error {
		if !f.mayContain(stored) {
			t.Error("the unfinished filter answers lookups")
		}
		f.add(concurrent)
		add(stored)
		return nil
	}))
	if !f.mayContain(stored) || !f.mayContain(concurrent) || f.mayContain(absent) {
		t.Errorf("got %t, %t and %t for the stored, the concurrent and the absent receipt",
			f.mayContain(stored), f.mayContain(concurrent), f.mayContain(absent))
	}
}

var benchReceipts = flag.Int("receipts", 200_000, "number of stored receipts in BenchmarkReceiptCost")

// BenchmarkReceiptCost compares the CPU time of a lookup and of a keyed write in a new store, in one with many
// receipts, and after a restart of that. The time of a write includes checkpoints and compactions.
//
//	go test ./node/store -run '^$' -bench ReceiptCost -benchtime 1x -receipts 5000000
func BenchmarkReceiptCost(b *testing.B) {
	// Each measurement of writes should span several checkpoints.
	operations := *benchReceipts / 10
	value := string(make([]byte, 1<<10))
	stored := 0
	lookupCost := func(s *Store) float64 {
		runtime.GC()
		used := cputime.Start(b)
		for n := range operations {
			ref, r := numberedWrite(stored + n)
			findsReceipt(b, s, ref, r)
		}
		return float64(used()) / float64(operations)
	}
	writeCost := func(s *Store) float64 {
		used := cputime.Start(b)
		for range operations {
			keyedWrite(b, s, stored, value)
			stored++
		}
		awaitBackgroundWork(s)
		return float64(used()) / float64(operations)
	}

	for b.Loop() {
		stored = 0
		o := Options{Dir: b.TempDir(), Rand: seeded(1), Now: time.Now}
		s := mustOpen(b, o)
		newLookup := lookupCost(s)
		newWrite := writeCost(s)
		b.ReportMetric(newLookup, "new-lookup-ns")
		b.ReportMetric(newWrite, "new-write-ns")

		for ; stored < *benchReceipts; stored++ {
			keyedWrite(b, s, stored, "v")
		}
		awaitBackgroundWork(s)
		b.ReportMetric(lookupCost(s)/newLookup, "full-lookup-ratio")
		b.ReportMetric(writeCost(s)/newWrite, "full-write-ratio")

		mustClose(b, s)
		used := cputime.Start(b)
		s = mustOpen(b, o)
		awaitBackgroundWork(s)
		b.ReportMetric(used().Seconds(), "reopen-cpu-s")
		b.ReportMetric(lookupCost(s)/newLookup, "reopened-lookup-ratio")
		b.ReportMetric(writeCost(s)/newWrite, "reopened-write-ratio")
		for n := 0; n < stored; n += 997 {
			if ref, r := numberedWrite(n); !findsReceipt(b, s, ref, r) {
				b.Fatalf("receipt %d is missing", n)
			}
		}
		mustClose(b, s)
	}
}

// awaitBackgroundWork waits until no rebuild of a filter, flush or compaction is running.
func awaitBackgroundWork(s *Store) {
	for {
		m := s.db.Metrics()
		busy := m.Flush.NumInProgress > 0 || m.Compact.NumInProgress > 0
		if !busy && !s.receipts.currentPeriod().filter.needsRebuild() {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}
