package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// fullDisk is a store on a limitedDisk, and a client that remembers its acknowledged writes.
type fullDisk struct {
	t          *testing.T
	disk       *limitedDisk
	s          *Store
	valueBytes int
	// ref names the i-th key.
	ref func(i int) Ref
	// live has the acknowledged state of each key: true for a value, false for none.
	live  []bool
	boots byte
}

func newFullDisk(t *testing.T, capacity int64, valueBytes int, ref func(int) Ref) *fullDisk {
	f := &fullDisk{t: t, disk: newLimitedDisk(capacity), valueBytes: valueBytes, ref: ref}
	f.open()
	return f
}

func inPartitions(n int) func(int) Ref {
	return func(i int) Ref { return own(ring.Partition(i%n), 1, fmt.Sprintf("%08x", uint32(i)*2654435761)) }
}

func (f *fullDisk) open() {
	f.t.Helper()
	f.boots++
	o := optionsWithSpaceLimits(f.disk, f.boots)
	o.MemTableBytes = 4 * mib
	f.s = mustOpen(f.t, o)
	synctest.Wait()
}

// value returns the value of the i-th key, which does not compress.
func (f *fullDisk) value(i int) string {
	b := make([]byte, f.valueBytes)
	r := seeded(1)
	r.Seed([32]byte{byte(i), byte(i >> 8), byte(i >> 16)})
	_, _ = r.Read(b) // it never fails
	return string(b)
}

// add writes a new key like a replica does, after a check of the space.
func (f *fullDisk) add() error {
	if err := f.s.CheckSpace(f.valueBytes + 512); err != nil {
		return err
	}
	i := len(f.live)
	_, err := f.s.Update(f.t.Context(), f.ref(i), Sync, write(f.value(i)))
	if err == nil {
		f.live = append(f.live, true)
	}
	return err
}

// fill adds keys until writes have been refused for 10 s, and returns the bytes added.
func (f *fullDisk) fill() int64 {
	f.t.Helper()
	before := len(f.live)
	for last := time.Now(); time.Since(last) < 10*time.Second; {
		switch err := f.add(); {
		case err == nil:
			last = time.Now()
		case errors.Is(err, ErrDiskFull), errors.Is(err, ErrStalled):
			time.Sleep(100 * time.Millisecond)
		default:
			f.t.Fatal(err)
		}
	}
	return int64(len(f.live)-before) * int64(f.valueBytes)
}

// deleteEvery writes a tombstone for every n-th key. No delete may be refused.
func (f *fullDisk) deleteEvery(n int) {
	f.t.Helper()
	for i := 0; i < len(f.live); i += n {
		assert.OK(f.t, f.s.CheckSpace(0))
		mustUpdate(f.t, f.s, f.ref(i), Sync, func(r Record) (Record, error) {
			r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Deleted: true})
			return r, nil
		})
		f.live[i] = false
	}
}

func (f *fullDisk) verify() {
	f.t.Helper()
	for i, live := range f.live {
		if got := valueOf(f.t, f.s, f.ref(i)); (live && got != f.value(i)) || (!live && got != "") {
			f.t.Fatalf("key %d has %d bytes; live = %t", i, len(got), live)
		}
	}
}

// Freeing a part of the data is the hard case: the rest has to be rewritten within the reserve.
func TestFullDiskRecovers(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: fills many disks")
	}
	const capacity = 48 * mib
	deleteQuarter := func(f *fullDisk) { f.deleteEvery(4) }
	for name, c := range map[string]struct {
		valueBytes int
		ref        func(int) Ref
		free       func(*fullDisk)
	}{
		"large values":  {128 << 10, inPartitions(63), deleteQuarter},
		"small values":  {12 << 10, inPartitions(63), deleteQuarter},
		"one partition": {32 << 10, inPartitions(1), deleteQuarter},
		"after a restart": {32 << 10, inPartitions(63), func(f *fullDisk) {
			mustClose(f.t, f.s)
			f.open()
			f.deleteEvery(4)
		}},
		"hints": {32 << 10, func(i int) Ref { return hintFor("n2", ring.Partition(i%63), 1, numberedKey(i)) }, func(f *fullDisk) {
			for i := 0; i < len(f.live); i += 4 {
				_, err := deleteOneHint(f.s, f.ref(i), mustUpdate(f.t, f.s, f.ref(i), Sync, noChange).Object.Hash())
				assert.OK(f.t, err)
				f.live[i] = false
			}
		}},
		"purge": {32 << 10, func(i int) Ref { return own(ring.Partition(i%63), uint64(1+i%4), numberedKey(i)) }, func(f *fullDisk) {
			assert.OK(f.t, f.s.DropKeyspaces([]uint64{1}))
			for i := 0; i < len(f.live); i += 4 {
				f.live[i] = false
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if underRace && name != "large values" && name != "purge" {
				t.Skip("race detector")
			}
			synctest.Test(t, func(t *testing.T) {
				f := newFullDisk(t, capacity, c.valueBytes, c.ref)
				first := f.fill()
				if first < capacity*3/4 {
					t.Errorf("the disk took only %d KiB", first>>10)
				}
				c.free(f)
				if again := f.fill(); again < first/5 {
					t.Errorf("after a quarter of %d KiB was freed, the disk took %d KiB", first>>10, again>>10)
				}
				if n := f.disk.timesExhausted(); n > 0 {
					t.Errorf("the store filled the disk to the last byte %d times", n)
				}
				f.verify()
			})
		})
	}
}

// The space comes back without further writes, although the disk is no longer full after the first
// few deletes.
func TestDeletesOnAFullDiskFreeAllTheirSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFullDisk(t, 32*mib, 64<<10, inPartitions(63))
		f.fill()
		f.deleteEvery(5)
		advance(10 * time.Second)
		f.deleteEvery(1)
		advance(10 * time.Second)
		if free := f.disk.free(); free < 28*mib {
			t.Errorf("%d KiB are free", free>>10)
		}
	})
}

// The disk has refused writes, but is just above its watermark. The operator deletes some time later.
func TestDeletesAfterARefusalFreeTheirSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFullDisk(t, 32*mib, 64<<10, inPartitions(63))
		for f.disk.free() > 4*mib {
			assert.OK(t, f.add())
			advance(spaceCheckInterval)
		}
		for range 3 {
			if err := f.s.CheckSpace(4 * mib); !errors.Is(err, ErrDiskFull) || f.s.Space().Full {
				t.Fatalf("got %v and %+v, want a refusal above the watermark", err, f.s.Space())
			}
			advance(2 * reclaimInterval)
		}
		f.deleteEvery(6)
		advance(10 * time.Second)
		assert.OK(t, f.s.CheckSpace(2*mib))
	})
}

// A batch is checked before any of its writes is applied.
func TestWritesInProgressLeaveRoomForDeletes(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	synctest.Test(t, func(t *testing.T) {
		f := newFullDisk(t, 32*mib, 64<<10, inPartitions(63))
		refs := make([]Ref, 600)
		for i := range refs {
			refs[i] = f.ref(i)
		}
		for _, err := range applyMany(t.Context(), f.s, refs, func(i int, r Record) (Record, error) { return withValue(r, f.value(i)), nil }) {
			f.live = append(f.live, err == nil)
		}
		advance(10 * time.Second)
		f.verify()
		f.deleteEvery(2)
		if f.fill() == 0 || f.disk.timesExhausted() > 0 {
			t.Errorf("%+v; the disk was filled to the last byte %d times", f.s.Space(), f.disk.timesExhausted())
		}
	})
}

// A tombstone in a keyspace with ancestors keeps the value, so each such delete rewrites a large record.
func TestLargeTombstonesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fullDisk{t: t, disk: newLimitedDisk(32 * mib), valueBytes: 64 << 10, ref: inPartitions(63)}
		f.disk.beforeRename = func() { time.Sleep(10 * time.Millisecond) }
		f.open()
		f.fill()
		refs := make([]Ref, len(f.live))
		for i := range refs {
			refs[i] = f.ref(i)
		}
		tombstone := func(r Record) (Record, error) {
			r.Object, _ = r.Object.PutWithHistory(r.Object.Basis(), r.Own, causal.Value{Deleted: true})
			return r, nil
		}
		// One after the other, they wait for compactions.
		for _, ref := range refs[:100] {
			assert.OK(t, f.s.CheckSpace(0))
			mustUpdate(t, f.s, ref, Sync, tombstone)
		}
		// All at once, they do not fit.
		errs := applyMany(t.Context(), f.s, refs[100:], func(_ int, r Record) (Record, error) { return tombstone(r) })
		if err := errors.Join(errs...); !errors.Is(err, ErrDiskFull) {
			t.Errorf("got %v, want ErrDiskFull", err)
		}
		advance(10 * time.Second)
		assert.OK(t, f.s.CheckSpace(0))
		if n := f.disk.timesExhausted(); n > 0 {
			t.Errorf("the store filled the disk to the last byte %d times", n)
		}
	})
}

// Pebble removes replaced tables in the background. Deletes that went on before that would use up the reserve.
func TestDeletesWaitForTheRemovalOfTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fullDisk{t: t, disk: newLimitedDisk(32 * mib), valueBytes: 64 << 10, ref: inPartitions(63)}
		f.disk.beforeTableRemoval = func() { time.Sleep(time.Millisecond) }
		f.open()
		f.fill()
		f.deleteEvery(200)
		<-f.s.space.reclaimer.hurry()
		if left := f.s.db.Metrics().Table.ObsoleteSize; left > 0 {
			t.Errorf("deletes go on, although %d KiB of replaced tables are left", left>>10)
		}
	})
}

// A flush fails for lack of space, and its tables take longer to remove than the pause before its retry.
func TestDeletesAfterAFailedFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fullDisk{t: t, disk: newLimitedDisk(32 * mib), valueBytes: 64 << 10, ref: inPartitions(63)}
		f.disk.beforeRename = func() { time.Sleep(10 * time.Millisecond) }
		f.disk.beforeTableRemoval = func() { time.Sleep(20 * time.Millisecond) }
		f.open()
		f.fill()
		tombstone := func(r Record) (Record, error) {
			r.Object, _ = r.Object.PutWithHistory(r.Object.Basis(), r.Own, causal.Value{Deleted: true})
			return r, nil
		}
		start := time.Now()
		for deleted := 0; deleted < 100; {
			err := f.s.CheckSpace(0)
			if err == nil {
				_, err = f.s.Update(t.Context(), f.ref(deleted), Sync, tombstone)
			}
			switch {
			case err == nil:
				deleted++
			case time.Since(start) > time.Minute:
				t.Fatalf("only %d keys are deleted after a minute: %v", deleted, err)
			default:
				time.Sleep(time.Second)
			}
		}
	})
}

// wantRefused checks that the store is running and refuses values at once.
func (f *fullDisk) wantRefused() {
	f.t.Helper()
	start := time.Now()
	if err := f.add(); !errors.Is(err, ErrDiskFull) || time.Since(start) > 0 {
		f.t.Fatalf("write: got %v after %s, want ErrDiskFull at once", err, time.Since(start))
	}
	assert.OK(f.t, f.s.failure())
}

func TestAnotherProgramFillsTheDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	for _, greedy := range []bool{false, true} {
		t.Run(fmt.Sprint("greedy=", greedy), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFullDisk(t, 64*mib, 16<<10, inPartitions(7))
				for range 500 {
					assert.OK(t, f.add())
				}
				synctest.Wait()
				f.disk.fill(greedy)
				// No time passes, so no periodic check sees the full disk. A write that has started gets
				// the space of the ballast, unless the other program takes that too.
				for f.add() == nil {
				}
				f.wantRefused()
				for range 3 { // the store frees its ballast and its journal
					advance(spaceCheckInterval)
					f.disk.fill(greedy)
				}
				advance(2 * backgroundTimeout)
				f.wantRefused()
				f.verify()
				f.s.Stats()
				if !greedy {
					assert.OK(t, f.s.PutMeta("small", []byte("value")))
				}
				// This makes the journal wait for space.
				if err := f.s.PutMeta("large", make([]byte, 4*mib)); !errors.Is(err, ErrDiskFull) {
					t.Errorf("PutMeta: got %v, want ErrDiskFull", err)
				}
				advance(2 * backgroundTimeout)
				f.wantRefused()
				f.verify()

				f.disk.unfill()
				advance(3 * time.Second)
				assert.OK(t, f.add())
				mustClose(t, f.s)
				f.open()
				f.verify()
			})
		})
	}
}

func TestRestartsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFullDisk(t, 64*mib, 16<<10, inPartitions(7))
		for range 500 {
			assert.OK(t, f.add())
		}
		f.disk.fill(false)
		advance(time.Second)
		for range 3 {
			f.disk.fill(false) // also takes the space of the ballast
			assert.OK(t, f.s.PutMeta("name", []byte("before the stop")))
			mustClose(t, f.s)
			f.disk.fill(false)
			f.open()
			assert.OK(t, f.s.PutMeta("name", []byte("after the start")))
			if !f.s.CleanBoot() {
				t.Error("the stop was not clean")
			}
			f.wantRefused()
			f.verify()
		}
		f.disk.unfill()
		advance(3 * time.Second)
		assert.OK(t, f.add())
	})
}

// A stop that cannot write the journal must not hang, or claim that the disk has all writes.
func TestStopWhileTheJournalWaitsForSpace(t *testing.T) {
	disk := newLimitedDisk(64 * mib)
	s, err := Open(optionsWithSpaceLimits(disk, 1))
	assert.OK(t, err)
	disk.fill(true)
	mustUpdate(t, s, own(0, 1, "k"), Buffered, write(strings.Repeat("x", 64<<10)))
	if err := s.Flush(t.Context()); !errors.Is(err, ErrDiskFull) {
		t.Errorf("Flush: got %v, want ErrDiskFull", err)
	}
	if err := s.Close(); !errors.Is(err, ErrFailed) {
		t.Errorf("Close: got %v, want ErrFailed", err)
	}
}
