//go:build linux

package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// countingFS counts syncs and written bytes.
type countingFS struct {
	vfs.FS
	syncs, bytes atomic.Int64
}

type countedFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &countedFile{f, c}, nil
}

func (c *countingFS) Create(name string, cat vfs.DiskWriteCategory) (vfs.File, error) {
	return c.file(c.FS.Create(name, cat))
}

func (c *countingFS) ReuseForWrite(from, to string, cat vfs.DiskWriteCategory) (vfs.File, error) {
	return c.file(c.FS.ReuseForWrite(from, to, cat))
}

func (f *countedFile) Write(p []byte) (int, error) {
	f.fs.bytes.Add(int64(len(p)))
	return f.File.Write(p)
}

func (f *countedFile) Sync() error {
	f.fs.syncs.Add(1)
	return f.File.Sync()
}

func (f *countedFile) SyncData() error {
	f.fs.syncs.Add(1)
	return f.File.SyncData()
}

func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// runWriters spreads b.N writes over the given number of goroutines and reports the cost per write.
func runWriters(b *testing.B, fs *countingFS, writers int, write func(writer, i int) error) {
	took := make([][]time.Duration, writers)
	b.ResetTimer()
	syncs, bytes, cpu := fs.syncs.Load(), fs.bytes.Load(), cpuTime()
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := w; i < b.N; i += writers {
				begin := time.Now()
				if err := write(w, i); err != nil {
					b.Error(err)
					return
				}
				took[w] = append(took[w], time.Since(begin))
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	n := float64(b.N)
	all := slices.Concat(took...)
	slices.Sort(all)
	b.ReportMetric(float64((cpuTime()-cpu).Microseconds())/n, "cpu-µs/op")
	b.ReportMetric(float64(fs.syncs.Load()-syncs)/n, "syncs/op")
	b.ReportMetric(float64(fs.bytes.Load()-bytes)/n, "disk-B/op")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(float64(all[len(all)*999/1000].Microseconds()), "p999-µs")
}

// partitionOf spreads keys over 64 partitions.
func partitionOf(key []byte) ring.Partition { return ring.Partition(crc32.ChecksumIEEE(key) % 64) }

// BenchmarkLimits compares a synced 1 KiB write with its lower bounds, fdatasync and plain pebble.
// Use a fixed iteration count (-benchtime 50000x) and -count, since shared disks vary in speed.
func BenchmarkLimits(b *testing.B) {
	noise := make([]byte, 1<<20)
	_, _ = seeded(9).Read(noise)
	fresh := func() []byte { // incompressible
		at := rand.IntN(len(noise) - 1024)
		return noise[at : at+1024]
	}
	const keys = 20000
	key := func() []byte { return fmt.Appendf(nil, "key-%08d", rand.IntN(keys)) }
	b.Run("fdatasync", func(b *testing.B) {
		f, err := os.Create(filepath.Join(b.TempDir(), "log"))
		assert.OK(b, err)
		defer f.Close()
		fs := &countingFS{}
		runWriters(b, fs, 1, func(int, int) error {
			fs.syncs.Add(1)
			n, err := f.Write(fresh())
			fs.bytes.Add(int64(n))
			if err == nil {
				err = syscall.Fdatasync(int(f.Fd()))
			}
			return err
		})
	})
	for _, writers := range []int{1, 64} {
		for _, records := range []int{1, 3} {
			b.Run(fmt.Sprintf("pebble/writers=%d/records=%d", writers, records), func(b *testing.B) {
				fs := &countingFS{FS: vfs.Default}
				db, err := pebble.Open(b.TempDir(), &pebble.Options{FS: fs, MemTableSize: 32 << 20})
				assert.OK(b, err)
				defer db.Close()
				runWriters(b, fs, writers, func(_, i int) error {
					k := key()
					id := TreeID{Partition: partitionOf(k), Keyspace: 1}
					batch := db.NewBatchWithSize(1400)
					ref := Ref{Partition: id.Partition, Keyspace: 1, Key: k}
					own, _ := ref.Encode()
					_ = batch.Set(own, fresh(), nil)
					if records == 3 {
						var entry [25]byte
						binary.BigEndian.PutUint64(entry[:], uint64(i))
						_ = batch.Set(record.IndexKey(id, k), entry[:], nil)
						_ = batch.Set(record.BranchKey(id, merkle.PositionOf(k).Branch()), entry[:], nil)
					}
					return batch.Commit(pebble.Sync)
				})
			})
		}
		b.Run(fmt.Sprintf("update/writers=%d", writers), func(b *testing.B) {
			fs := &countingFS{FS: vfs.Default}
			s := mustOpen(b, Options{Dir: b.TempDir(), FS: fs, Rand: seeded(1), Now: time.Now})
			runWriters(b, fs, writers, func(int, int) error {
				k := key()
				_, err := s.Update(b.Context(), own(partitionOf(k), 1, string(k)), Sync, write(string(fresh())))
				return err
			})
		})
	}
}
