package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// laggingDisk holds up compactions while lagging is set.
type laggingDisk struct {
	*limitedDisk
	lagging atomic.Bool
}

func (d *laggingDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	for strings.Contains(string(c), "compaction") && d.lagging.Load() {
		time.Sleep(time.Second)
	}
	return d.limitedDisk.Create(name, c)
}

// The smallest reserve without cuts meets the largest compactions: a burst fills the disk before any of them ends.
func TestFullDiskWithLargeReserveRecovers(t *testing.T) {
	if testing.Short() || underRace {
		t.Skip("skipped in short mode and under the race detector: fills 1 GiB of memory")
	}
	synctest.Test(t, func(t *testing.T) {
		const capacity = 4 * largeReserveBytes
		disk := &laggingDisk{limitedDisk: newLimitedDisk(capacity)}
		o := testOptions(disk, 1)
		o.Space = SpaceLimits{MinFreeBytes: largeReserveBytes, MinFreePercent: 50}
		o.MemTableBytes = 64 * mib
		f := &fullDisk{t: t, disk: disk.limitedDisk, s: mustOpen(t, o), valueBytes: 128 << 10, ref: inPartitions(63)}

		disk.lagging.Store(true)
		stored := f.fill()
		if level0, free := f.s.db.Metrics().Levels[0].TablesSize, disk.free(); level0 > free {
			t.Errorf("level 0 has %d MiB, but only %d MiB are free to compact it", level0/mib, free/mib)
		}
		disk.lagging.Store(false)
		stored += f.fill()
		if stored < (capacity-largeReserveBytes)*9/10 {
			t.Errorf("the disk took only %d MiB", stored/mib)
		}

		before := disk.free()
		f.deleteEvery(4)
		advance(2 * time.Minute)
		if freed := disk.free() - before; freed < stored/5 {
			t.Errorf("deleting a quarter of %d MiB freed %d MiB", stored/mib, freed/mib)
		}
		if failed := f.s.counts.backgroundErrors.Load(); failed > 0 {
			t.Errorf("%d flushes or compactions have failed", failed)
		}
		f.verify()
	})
}
