package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/storage/store/internal/ballast"
)

const (
	mib       = 1 << 20
	diskTotal = 1 << 30
	// 5 % of the disk, which is less than 1 GiB.
	diskWatermark = diskTotal / 100 * 5
)

// setFree sets the free space that fs reports.
func setFree(fs *vfs.MemFS, free uint64) {
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: diskTotal, UsedBytes: diskTotal - free})
}

func optionsWithSpaceLimits(fs FS, seed byte) Options {
	o := testOptions(fs, seed)
	o.Space = SpaceLimits{MinFreeBytes: 1 << 30, MinFreePercent: 5}
	return o
}

func ballastBytes(t *testing.T, f FS) int64 {
	t.Helper()
	info, err := f.Stat(testDir + "/" + ballast.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	assert.OK(t, err)
	return info.Size()
}

func TestFullDiskRefusesWritesUntilThereIsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		setFree(disk, 500*mib)
		s := mustOpen(t, optionsWithSpaceLimits(disk, 1))
		synctest.Wait()
		assert.OK(t, s.CheckSpace(1000))
		if got := ballastBytes(t, disk); got != diskTotal/ballast.DiskShare || s.Space().Ballast != got {
			t.Fatalf("ballast of %d bytes, %+v", got, s.Space())
		}
		hint := hintFor("n2", 0, 1, "h")
		r := mustUpdate(t, s, hint, Sync, write("v"))

		setFree(disk, diskWatermark-mib)
		time.Sleep(spaceCheckInterval)
		synctest.Wait()
		if err := s.CheckSpace(1); !errors.Is(err, ErrDiskFull) {
			t.Fatalf("below the watermark: got %v, want ErrDiskFull", err)
		}
		if st := s.Space(); !st.Full || st.Refused != 1 || st.Watermark != diskWatermark || st.Ballast == 0 {
			t.Errorf("unexpected result: %+v", st)
		}
		// Operations that free space still succeed.
		if ok, err := deleteOneHint(s, hint, r.Object.Hash()); !ok || err != nil {
			t.Errorf("delete hint: got %t, %v; want true, nil", ok, err)
		}

		setFree(disk, diskWatermark/criticalShare-mib)
		time.Sleep(spaceCheckInterval)
		synctest.Wait()
		if got := ballastBytes(t, disk); got != 0 || s.Space().Ballast != 0 {
			t.Errorf("ballast of %d bytes on a disk that is critically low", got)
		}

		// Space freed by removing the ballast does not count.
		setFree(disk, diskWatermark+mib)
		time.Sleep(5 * spaceCheckInterval)
		synctest.Wait()
		if err := s.CheckSpace(1); !errors.Is(err, ErrDiskFull) {
			t.Errorf("without the ballast's space: got %v, want ErrDiskFull", err)
		}

		setFree(disk, diskWatermark+20*mib)
		start := time.Now()
		for s.CheckSpace(1) != nil && time.Since(start) < 10*time.Second {
			time.Sleep(100 * time.Millisecond)
		}
		synctest.Wait()
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("writes resumed after %v, want at most 2s", took)
		}
		if ballastBytes(t, disk) == 0 {
			t.Error("the ballast was not recreated")
		}
	})
}

// Writes count against the free space, so they cannot use up the margin between two checks.
func TestWritesCountAgainstFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, optionsWithSpaceLimits(smallDisk{vfs.NewMem(), diskWatermark + 4*mib}, 1)) // no room for a ballast
		synctest.Wait()
		noise := make([]byte, 64<<10)
		_, _ = seeded(1).Read(noise)
		value := string(noise)
		n := 0
		for ; n < 1000 && s.CheckSpace(len(value)) == nil; n++ { // virtual time does not advance, so no periodic check runs
			mustUpdate(t, s, own(0, 1, numberedKey(n)), Sync, write(value))
		}
		if taken := n * len(value); taken < mib || taken > 4*mib {
			t.Errorf("accepted %d KiB with 4 MiB above the watermark", taken>>10)
		}
		if err := s.CheckSpace(diskTotal); !errors.Is(err, ErrDiskFull) {
			t.Errorf("a write larger than the disk: got %v, want ErrDiskFull", err)
		}
	})
}

func TestSpaceCheckIsOffWithoutLimitsOrUsage(t *testing.T) {
	for name, o := range map[string]Options{
		"no disk usage": optionsWithSpaceLimits(vfs.NewMem(), 1),
		"no limits":     testOptions(vfs.NewMem(), 1),
	} {
		s := mustOpen(t, o)
		if err := s.CheckSpace(1 << 40); err != nil || s.Space().Guarded {
			t.Errorf("%s: %v, %+v", name, err, s.Space())
		}
	}
}

func TestCriticallyLowDiskOpensAndCloses(t *testing.T) {
	disk := vfs.NewMem()
	setFree(disk, 500*mib)
	s := mustOpen(t, optionsWithSpaceLimits(disk, 1))
	mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
	mustClose(t, s)
	if ballastBytes(t, disk) == 0 {
		t.Fatal("test setup: no ballast was created")
	}
	setFree(disk, mib)
	s = mustOpen(t, optionsWithSpaceLimits(disk, 2))
	if ballastBytes(t, disk) != 0 {
		t.Error("the ballast was kept")
	}
	if err := s.CheckSpace(1); !errors.Is(err, ErrDiskFull) {
		t.Errorf("right after the boot: got %v, want ErrDiskFull", err)
	}
	wantValue(t, s, own(0, 1, "k"), "v")
	mustClose(t, s)
	s = mustOpen(t, optionsWithSpaceLimits(disk, 3))
	if !s.CleanBoot() {
		t.Error("the stop was not clean")
	}
}

// The ballast must not be a sparse file.
func TestBallastIsAllocated(t *testing.T) {
	dir := t.TempDir()
	s := mustOpen(t, Options{Dir: dir, Rand: seeded(1), Now: time.Now, CacheBytes: mib, Space: SpaceLimits{MinFreeBytes: 8 * mib, MinFreePercent: 50}})
	limit := time.NewTimer(time.Minute)
	defer limit.Stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for s.Space().Ballast == 0 {
		select {
		case <-tick.C:
		case <-limit.C:
			t.Fatalf("no ballast: %+v", s.Space())
		}
	}
	info, err := os.Stat(dir + "/" + ballast.Name)
	assert.OK(t, err)
	if st, ok := info.Sys().(*syscall.Stat_t); !ok || st.Blocks*512 < 2*mib {
		t.Errorf("the ballast has %+v blocks, want 2 MiB", info.Sys())
	}
	assert.OK(t, s.CheckSpace(1000))
	if fmt.Sprint(s.Space().Refused) != "0" {
		t.Errorf("unexpected result: %+v", s.Space())
	}
}

// smallDisk is a file system whose free space is its capacity less the size of the database.
type smallDisk struct {
	FS
	capacity int64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := d.capacity
	names, err := d.List(testDir + "/db")
	for _, name := range names {
		if info, err := d.Stat(testDir + "/db/" + name); err == nil {
			free -= info.Size()
		}
	}
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: diskTotal}, err
}

func TestJournalDoesNotFillASmallDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, optionsWithSpaceLimits(smallDisk{vfs.NewMem(), diskWatermark + 4*mib}, 1))
		value := strings.Repeat("x", 64<<10)
		for range 200 {
			assert.OK(t, s.CheckSpace(len(value)))
			mustUpdate(t, s, own(0, 1, "k"), Sync, write(value))
			synctest.Wait()
		}
	})
}
