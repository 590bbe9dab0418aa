package store

import (
	"encoding/binary"
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/storage/store/internal/receiptlog"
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
		const writes = 3 * receiptlog.MinFilterReceipts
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

func TestReceiptFilterRebuildLeavesRecordsDirty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = receiptlog.MinFilterReceipts
		o := testOptions(vfs.NewMem(), 1)
		o.MemTableBytes = 32 << 20 // no checkpoint is due
		s := mustOpen(t, o)
		for n := range writes {
			keyedWrite(t, s, n, "v")
		}
		synctest.Wait()
		if s.receipts.NeedsRebuild() {
			t.Fatal("the full filter was not rebuilt")
		}
		for n := range writes {
			ref, r := numberedWrite(n)
			if !findsReceipt(t, s, ref, r) || s.findDirty(ref) == nil {
				t.Fatalf("write %d has lost its receipt, or was written back", n)
			}
		}
	})
}

var benchReceipts = flag.Int("receipts", 200_000, "number of stored receipts in BenchmarkReceiptCost")

// BenchmarkReceiptCost compares the CPU time of a lookup and of a keyed write in a store with many receipts,
// before and after a restart, to that in a new store. The time of a write includes checkpoints and compactions.
//
//	go test ./node/storage/store -run '^$' -bench ReceiptCost -benchtime 1x -receipts 5000000
func BenchmarkReceiptCost(b *testing.B) {
	for b.Loop() {
		full := newReceiptBench(b)
		full.write(*benchReceipts, "v")
		full.compareWithNew("full")

		mustClose(b, full.store)
		used := cputime.Start(b)
		full.store = mustOpen(b, full.options)
		awaitBackgroundWork(full.store)
		b.ReportMetric(used().Seconds(), "reopen-cpu-s")
		full.compareWithNew("reopened")

		for n := 0; n < full.stored; n += 997 {
			if ref, r := numberedWrite(n); !findsReceipt(b, full.store, ref, r) {
				b.Fatalf("receipt %d is missing", n)
			}
		}
		mustClose(b, full.store)
	}
}

// receiptBench is a store of BenchmarkReceiptCost.
type receiptBench struct {
	b       *testing.B
	options Options
	store   *Store
	// stored is the number of writes so far.
	stored int
}

func newReceiptBench(b *testing.B) *receiptBench {
	o := Options{Dir: b.TempDir(), Rand: seeded(1), Now: time.Now}
	return &receiptBench{b: b, options: o, store: mustOpen(b, o)}
}

// write returns the CPU time of n keyed writes, and of the background work that they cause.
func (r *receiptBench) write(n int, value string) time.Duration {
	used := cputime.Start(r.b)
	for range n {
		keyedWrite(r.b, r.store, r.stored, value)
		r.stored++
	}
	awaitBackgroundWork(r.store)
	return used()
}

// lookUp returns the CPU time of n lookups of absent receipts.
func (r *receiptBench) lookUp(n int) time.Duration {
	used := cputime.Start(r.b)
	for i := range n {
		ref, receipt := numberedWrite(r.stored + i)
		findsReceipt(r.b, r.store, ref, receipt)
	}
	return used()
}

// compareWithNew reports the costs of r and of a new store. They take turns, because the speed of a
// shared machine varies. The writes span several checkpoints.
func (r *receiptBench) compareWithNew(name string) {
	const turns = 20
	operations := *benchReceipts / 10 / turns
	value := string(make([]byte, 1<<10))
	fresh := newReceiptBench(r.b)
	defer mustClose(r.b, fresh.store)
	var writes, newWrites, lookups, newLookups time.Duration
	for range turns {
		writes += r.write(operations, value)
		newWrites += fresh.write(operations, value)
		lookups += r.lookUp(operations)
		newLookups += fresh.lookUp(operations)
	}
	r.b.ReportMetric(float64(writes)/float64(turns*operations), name+"-write-ns")
	r.b.ReportMetric(float64(writes)/float64(newWrites), name+"-write-ratio")
	r.b.ReportMetric(float64(lookups)/float64(turns*operations), name+"-lookup-ns")
	r.b.ReportMetric(float64(lookups)/float64(newLookups), name+"-lookup-ratio")
}

// awaitBackgroundWork waits until no rebuild of a filter, flush or compaction is running.
func awaitBackgroundWork(s *Store) {
	for {
		m := s.db.Metrics()
		busy := m.Flush.NumInProgress > 0 || m.Compact.NumInProgress > 0
		if !busy && !s.receipts.NeedsRebuild() {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}
