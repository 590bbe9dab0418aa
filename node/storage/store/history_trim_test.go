package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
)

// startTrimming runs the background job until the test ends.
func startTrimming(t *testing.T, s *Store) {
	var wg sync.WaitGroup
	wg.Go(func() { s.TrimHistory(t.Context(), func(pass func()) { pass() }) })
	t.Cleanup(wg.Wait)
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func wantTrimmed(t *testing.T, s *Store, reason string, want uint64) {
	t.Helper()
	if got := s.HistoryStats().Trimmed; got[reason] != want {
		t.Errorf("trimmed %v, want %s:%d", got, reason, want)
	}
}

func TestHistoryExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfs.NewMem(), 1)
		o.HistoryAge = time.Hour
		s := mustOpen(t, o)
		logRange(t, s, 1, 1, 300)
		logRange(t, s, 1, 291, 600)
		advance(30 * time.Minute)
		logRange(t, s, 1, 601, 610)
		mustClose(t, s)
		s = mustOpen(t, o)
		startTrimming(t, s)
		advance(30 * time.Minute)
		wantHistory(t, s, 1, dotRange(1, 610))
		advance(time.Minute)
		wantHistory(t, s, 1, dotRange(601, 610))
		checkHistoryBytes(t, s)
		if age := s.HistoryStats().OldestAge; age != 31*time.Minute {
			t.Errorf("the oldest entry is %s old, want %s", age, 31*time.Minute)
		}
		advance(30 * time.Minute)
		wantHistory(t, s, 1, nil)
		wantTrimmed(t, s, "age", 620)
	})
}

func TestHistoryTrimsTheLargestKeyspaceFirst(t *testing.T) {
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryBytes = 1 << 20
	s := mustOpen(t, o)
	logRange(t, s, 1, 1, 50)
	fill := func(keyspace uint64) {
		for n := uint64(10); n <= 2000; n += 10 {
			logRange(t, s, keyspace, n-9, n)
			assert.OK(t, s.trimHistory(t.Context()))
		}
	}
	fill(2)
	fill(3)
	wantHistory(t, s, 1, dotRange(1, 50))
	two, three := s.history.queue(2).bytes(), s.history.queue(3).bytes()
	if two < o.HistoryBytes*2/5 || three < o.HistoryBytes*2/5 || s.HistoryStats().Bytes > o.HistoryBytes {
		t.Errorf("the two large keyspaces have %d and %d bytes, want equal shares of %d", two, three, o.HistoryBytes)
	}
	checkHistoryBytes(t, s)
}

func TestReceiptsDoNotCountAsLackOfDiskSpace(t *testing.T) {
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryBytes = 200 << 10
	s := mustOpen(t, o)
	s.history.receiptBytes = func() int64 { return 1 << 10 }
	for n := uint64(10); n <= 500; n += 10 {
		logRange(t, s, 1, n-9, n)
	}
	assert.OK(t, s.trimHistory(t.Context()))
	if trimmed := s.HistoryStats().Trimmed; trimmed["size"] == 0 || trimmed["disk_space"] != 0 {
		t.Errorf("trimmed %v, want only the reason size", trimmed)
	}
}

// The limit must hold even if the trimming job is starved, so the test does not start it.
func TestHistoryLimitHoldsUnderLoad(t *testing.T) {
	const writers, batchBytes = 4, 10 << 10
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryBytes = 200 << 10
	s := mustOpen(t, o)
	var wg sync.WaitGroup
	var next atomic.Uint64
	for w := range writers {
		wg.Go(func() {
			for range 100 {
				n := next.Add(8)
				_, err := s.Update(t.Context(), own(0, 1, numberedKey(w)), Buffered, func(r Record) (Record, error) {
					return withEvicted(r, n-7, n), nil
				})
				if size := s.HistoryStats().Bytes; err != nil || size > o.HistoryBytes+2*writers*batchBytes {
					t.Errorf("the log has %d bytes: %v", size, err)
					return
				}
			}
		})
	}
	wg.Wait()
	checkHistoryBytes(t, s)
}

func TestHistorySizeSurvivesCrashes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	fs, next := vfs.NewCrashableMem(), uint64(1)
	for range 40 {
		o := testOptions(fs, 1)
		o.HistoryBytes = 100 << 10
		s := mustOpen(t, o)
		checkHistoryBytes(t, s)
		for range rng.IntN(40) {
			keyspace := rng.Uint64N(3)
			switch rng.IntN(30) {
			case 0:
				assert.OK(t, s.DropKeyspaces([]uint64{keyspace}))
				wantHistory(t, s, keyspace, nil)
			case 1:
				assert.OK(t, s.history.discard(keyspaceSpan(keyspace), trimDiskSpace))
			case 2, 3:
				assert.OK(t, s.trimHistory(t.Context()))
			case 4, 5, 6:
				mustUpdate(t, s, own(0, 9, "sync"), Sync, write("v"))
			default:
				logRange(t, s, keyspace, next, next+9)
				next += 10
			}
		}
		checkHistoryBytes(t, s)
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		mustClose(t, s)
	}
}

// tableDisk is a file system whose free space is its capacity less the size of the tables.
type tableDisk struct {
	*vfs.MemFS
	capacity atomic.Int64
}

func (d *tableDisk) tableBytes() (size int64) {
	names, _ := d.List(testDir + "/db") // a missing directory is empty
	for _, name := range names {
		if info, err := d.Stat(testDir + "/db/" + name); err == nil && strings.HasSuffix(name, ".sst") {
			size += info.Size()
		}
	}
	return size
}

func (d *tableDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(max(d.capacity.Load()-d.tableBytes(), 0)), TotalBytes: diskTotal}, nil
}

// openWithLargeHistory returns a store whose keyspace 1 has a log of about 4 MiB.
func openWithLargeHistory(t *testing.T) (*Store, *tableDisk) {
	disk := &tableDisk{MemFS: vfs.NewMem()}
	disk.capacity.Store(diskTotal)
	s := mustOpen(t, optionsWithSpaceLimits(disk, 1))
	startTrimming(t, s)
	for n := uint64(100); n <= 4000; n += 100 {
		logRange(t, s, 1, n-99, n)
	}
	assert.OK(t, s.checkpoint(s.waitFor))
	logRange(t, s, 2, 1, 1)
	advance(spaceCheckInterval)
	if stats := s.HistoryStats(); stats.LimitBytes != diskTotal/4 || disk.tableBytes() < 3*mib {
		t.Fatalf("%+v, %d bytes in tables", stats, disk.tableBytes())
	}
	return s, disk
}

func TestHistoryShrinksWithFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := openWithLargeHistory(t)
		disk.capacity.Store(diskWatermark + 6*mib)
		advance(time.Minute)
		if stats := s.HistoryStats(); stats.Bytes > 3*mib || stats.Bytes < 2*mib || stats.Trimmed["disk_space"] == 0 {
			t.Errorf("with 6 MiB available: %+v", stats)
		}
	})
}

func TestHistoryYieldsToWritesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := openWithLargeHistory(t)
		disk.capacity.Store(diskWatermark + mib)
		for range 50 {
			advance(spaceCheckInterval / 5)
			assert.OK(t, s.CheckSpace(1000))
		}
		if size := disk.tableBytes(); size > minCompactBytes {
			t.Errorf("%d bytes are left in tables", size)
		}
		wantTrimmed(t, s, "disk_space", 4000)
		wantValue(t, s, own(0, 1, "k"), "v")
		logRange(t, s, 1, 5000, 5001)
		advance(time.Minute)
		wantHistory(t, s, 1, dotRange(5000, 5001))
		checkHistoryBytes(t, s)
	})
}

func TestFullDiskDiscardsTheLargestKeyspaceFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := openWithLargeHistory(t)
		logRange(t, s, 0, 1, 100)
		logRange(t, s, 2, 2, 200)
		assert.OK(t, s.checkpoint(s.waitFor))
		disk.capacity.Store(diskWatermark + 2*mib)
		advance(time.Minute)
		wantHistory(t, s, 0, dotRange(1, 100))
		wantHistory(t, s, 1, nil)
		wantHistory(t, s, 2, dotRange(1, 200))
		if size := disk.tableBytes(); size > mib/2 {
			t.Errorf("%d bytes are left in tables", size)
		}
		disk.capacity.Store(diskWatermark)
		advance(time.Minute)
		wantHistory(t, s, 2, nil)
		checkHistoryBytes(t, s)
	})
}

func TestHistoryOfADroppedKeyspaceIsReclaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := openWithLargeHistory(t)
		assert.OK(t, s.DropKeyspaces([]uint64{1}))
		advance(time.Minute)
		wantHistory(t, s, 1, nil)
		wantHistory(t, s, 2, dotRange(1, 1))
		wantTrimmed(t, s, "keyspace_dropped", 4000)
		if size := disk.tableBytes(); size > mib {
			t.Errorf("%d bytes are left in tables", size)
		}
	})
}

// withCorruptHistory returns a directory with a flipped bit in the log's only table. A negative
// offset counts from the end of the file.
func withCorruptHistory(t *testing.T, offset int) FS {
	fs := vfs.NewMem()
	s := mustOpen(t, testOptions(fs, 1))
	assert.OK(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false)) // so that no compaction follows
	logRange(t, s, 1, 1, 100)
	assert.OK(t, s.checkpoint(s.waitFor))
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(historySpan().Start, historySpan().End))
	assert.OK(t, err)
	mustClose(t, s)
	for _, tables := range levels {
		for _, table := range tables {
			flip(t, fs, fmt.Sprintf("%s/db/%s.sst", testDir, table.FileNum), (offset+int(table.Size))%int(table.Size))
		}
	}
	return fs
}

func TestHistoryWithACorruptBlockIsDiscarded(t *testing.T) {
	for name, c := range map[string]struct {
		offset int
		touch  func(*testing.T, *Store)
	}{
		"age index": {100, func(*testing.T, *Store) {}},
		"footer":    {-3, func(*testing.T, *Store) {}},
		"read": {50_000, func(t *testing.T, s *Store) {
			got := readHistory(t, s, 1, dotRange(1, 80).Union(dotRange(90, 100)))
			if dotRange(1, 80).SubsetOf(got) || !dotRange(90, 100).SubsetOf(got) {
				t.Errorf("found %d entries", got.Count())
			}
		}},
		"compaction": {50_000, func(t *testing.T, s *Store) {
			for range 3 { // with the corrupt table, L0 then has enough sublevels for a compaction
				logRange(t, s, 1, 1, 100)
				assert.OK(t, database(t, s).Flush())
			}
			advance(time.Second)
			if n := s.Stats().BackgroundErrors; n <= maxReadFailures {
				t.Errorf("only %d compactions failed", n)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := mustOpen(t, testOptions(withCorruptHistory(t, c.offset), 2))
				c.touch(t, s)
				wantValue(t, s, own(0, 1, "k"), "v")
				wantValue(t, s, own(9, 9, "missing"), "")
				startTrimming(t, s)
				advance(10 * maxRetryDelay)
				logRange(t, s, 1, 101, 102)
				advance(2 * backgroundTimeout)
				assert.OK(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
				wantValue(t, s, own(0, 1, "k"), "v")
				wantHistory(t, s, 1, dotRange(101, 102))
				checkHistoryBytes(t, s)
			})
		})
	}
}

func TestHistoryWithADamagedAgeRecordIsDiscarded(t *testing.T) {
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryBytes = 1000
	s := mustOpen(t, o)
	logRange(t, s, 1, 1, 10)
	putRaw(t, s, record.AgeKey(1, 0), []byte("damaged"))
	logRange(t, s, 1, 11, 20)
	assert.OK(t, s.trimHistory(t.Context()))
	wantHistory(t, s, 1, nil)
	wantTrimmed(t, s, "corrupt", 20)
}
