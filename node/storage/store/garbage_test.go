package store

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/storage/store/internal/garbage"
)

func TestQuietStoreReclaimsGarbage(t *testing.T) {
	const keys, valueBytes = 40, 100 << 10
	for _, c := range []struct {
		name   string
		update func(f *fullDisk, i int) updateFunc
		// wantKeys is the number of large values that are left.
		wantKeys int64
	}{
		{"delete", func(*fullDisk, int) updateFunc { return writeTombstone }, 0},
		{"removal", func(*fullDisk, int) updateFunc { return removeRecord }, 0},
		{"smaller value", func(*fullDisk, int) updateFunc { return write("small") }, 0},
		{"value of the same size", func(f *fullDisk, i int) updateFunc { return write(f.value(keys + i)) }, keys},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCompactedDisk(t, keys, valueBytes)
				for i := range keys {
					mustUpdate(t, f.s, f.ref(i), Sync, c.update(f, i))
				}
				for range 20 { // a few small writes go on
					mustUpdate(t, f.s, own(0, 2, "tick"), Sync, write("v"))
					time.Sleep(time.Second)
				}
				synctest.Wait()
				stored := f.s.db.Metrics().Total().TablesSize + f.s.journal.Stats().EntryBytes
				if limit := (c.wantKeys + keys/10) * valueBytes; stored > limit {
					t.Errorf("tables and journal have %d KiB, want at most %d KiB", stored>>10, limit>>10)
				}
				mustClose(t, f.s)
			})
		})
	}
}

func TestGarbageWaitsUntilTheStoreIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, valueBytes = 40, 100 << 10
		f := newFullDisk(t, 1<<30, valueBytes, inPartitions(4))
		for range keys {
			assert.OK(t, f.add())
		}
		assert.OK(t, f.s.space.compactAll(t.Context()))
		for i := range keys {
			mustUpdate(t, f.s, f.ref(i), Sync, writeTombstone)
			time.Sleep(reclaimInterval / 3)
		}
		if tables := f.s.db.Metrics().Total().TablesSize; tables < keys*valueBytes {
			t.Errorf("the tables were compacted to %d KiB while deletes went on", tables>>10)
		}
		mustClose(t, f.s)
	})
}

func TestBusyStorePostponesCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, valueBytes = 40, 100 << 10
		f := newCompactedDisk(t, keys, valueBytes)
		for i := range keys {
			mustUpdate(t, f.s, f.ref(i), Sync, writeTombstone)
		}
		tablesAfterReads := func(intervals int) int64 {
			for range intervals * 2 * garbage.IdleAccesses {
				_, err := f.s.Get(f.ref(0))
				assert.OK(t, err)
				time.Sleep(reclaimInterval / (2 * garbage.IdleAccesses))
			}
			return f.s.db.Metrics().Total().TablesSize
		}
		if tables := tablesAfterReads(garbage.QuietChecks / 2); tables < keys*valueBytes {
			t.Errorf("the tables were compacted to %d KiB soon after the deletes, while reads went on", tables>>10)
		}
		if tables := tablesAfterReads(garbage.QuietChecks); tables > valueBytes {
			t.Errorf("the tables still have %d KiB", tables>>10)
		}
		mustClose(t, f.s)
	})
}

// In each case, a round replaces records of half the size of the tables, but leaves little garbage in them.
func TestLittleGarbageInTablesCausesNoCompaction(t *testing.T) {
	const keys, valueBytes, rounds = 40, 100 << 10, 3
	for name, round := range map[string]func(f *fullDisk, n int){
		"short-lived values": func(f *fullDisk, n int) {
			for i := range keys / 2 {
				mustUpdate(f.t, f.s, f.ref(2*keys+i), Sync, write(f.value(n*keys+i)))
			}
			assert.OK(f.t, f.s.writeBackAll()) // as a listing does
			time.Sleep(10 * reclaimInterval)
			for i := range keys / 2 {
				mustUpdate(f.t, f.s, f.ref(2*keys+i), Sync, writeTombstone)
			}
		},
		"overwrites of one key": func(f *fullDisk, n int) {
			for i := range keys / 2 {
				mustUpdate(f.t, f.s, f.ref(0), Sync, write(f.value(n*keys+i)))
			}
		},
		"values that compress well": func(f *fullDisk, n int) {
			for i := range keys / 2 {
				mustUpdate(f.t, f.s, f.ref(2*keys+i), Sync, write(strings.Repeat(strconv.Itoa(n), valueBytes)))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCompactedDisk(t, keys, valueBytes)
				before := f.s.db.Metrics().Compact.Count
				for n := range rounds {
					round(f, n+1)
					time.Sleep(10 * reclaimInterval)
				}
				if compactions := f.s.db.Metrics().Compact.Count - before; compactions > 0 {
					t.Errorf("got %d compactions, want none", compactions)
				}
				mustClose(t, f.s)
			})
		})
	}
}

func TestPauseAfterSomeOverwritesCausesNoCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, valueBytes = 80, 100 << 10
		f := newCompactedDisk(t, keys, valueBytes)
		before := f.s.db.Metrics().Compact.Count
		for i := range keys / 5 {
			mustUpdate(t, f.s, f.ref(i), Sync, write(f.value(keys+i)))
		}
		time.Sleep(10 * reclaimInterval)
		if compactions := f.s.db.Metrics().Compact.Count - before; compactions > 0 {
			t.Errorf("got %d compactions, want none", compactions)
		}
		mustClose(t, f.s)
	})
}

// Each burst overwrites all keys. A rewrite of the tables shows as a checkpoint during the pause.
func TestBurstsOfOverwritesEarnTheirCompactions(t *testing.T) {
	const keys, valueBytes, bursts = 20, 100 << 10, garbage.EarnedShare + 5
	for _, c := range []struct {
		name  string
		pause time.Duration
		// growth is added to the size of every other value, and subtracted from the rest, in turns.
		growth int
		want   int
	}{
		{"pauses of 2 s", 2 * time.Second, 0, 0},
		{"pauses of 20 s", 20 * time.Second, 0, 2},
		{"pauses of 5 min", 5 * time.Minute, 0, 2},
		{"values of changing sizes", 20 * time.Second, valueBytes * 3 / 4, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCompactedDisk(t, keys, valueBytes)
				var rewrites int
				for burst := range bursts {
					for i := range keys {
						f.valueBytes = valueBytes + c.growth*((burst+i)%2*2-1)
						mustUpdate(t, f.s, f.ref(i), Sync, write(f.value((burst+1)*keys+i)))
					}
					if f.rewritesWithin(c.pause) {
						rewrites++
					}
				}
				if rewrites != c.want {
					t.Errorf("%d bursts caused %d rewrites, want %d", bursts, rewrites, c.want)
				}
				mustClose(t, f.s)
			})
		})
	}
}

func TestSpaceComesBackWithoutBeingEarned(t *testing.T) {
	const keys, valueBytes = 40, 100 << 10
	replace := func(change func(causal.Object) causal.Object) func(*fullDisk, int) updateFunc {
		return func(*fullDisk, int) updateFunc {
			return func(r Record) (Record, error) {
				r.Object = change(r.Object)
				return r, nil
			}
		}
	}
	overwrite := func(f *fullDisk, i int) updateFunc { return write(f.value(2*keys + i)) }
	for _, c := range []struct {
		name      string
		diskBytes int64
		update    func(f *fullDisk, i int) updateFunc
		want      bool
	}{
		{"delete", 1 << 30, func(*fullDisk, int) updateFunc { return writeTombstone }, true},
		{"garbage collection", 1 << 30, func(*fullDisk, int) updateFunc { return removeRecord }, true},
		{"smaller values", 1 << 30, func(*fullDisk, int) updateFunc { return write("small") }, true},
		{"expiry", 1 << 30, replace(func(o causal.Object) causal.Object {
			o.Versions = slices.Clone(o.Versions)
			o.Versions[0].ExpiresMs = 1
			return o.Expire(2)
		}), true},
		{"purge", 1 << 30, replace(func(o causal.Object) causal.Object { return o.Erase(1) }), true},
		{"overwrites on a disk that fills up", 48 * mib, overwrite, true},
		{"overwrites on an empty disk", 1 << 30, overwrite, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCompactedDiskOf(t, c.diskBytes, keys, valueBytes)
				for i := range keys {
					mustUpdate(t, f.s, f.ref(i), Sync, write(f.value(keys+i)))
				}
				if !f.rewritesWithin(10 * reclaimInterval) {
					t.Fatal("the first overwrites caused no rewrite")
				}
				for i := range keys {
					mustUpdate(t, f.s, f.ref(i), Sync, c.update(f, i))
				}
				if got := f.rewritesWithin((garbage.IdleChecks + 2) * reclaimInterval); got != c.want {
					t.Errorf("the tables were rewritten: %t, want %t", got, c.want)
				}
				mustClose(t, f.s)
			})
		})
	}
}

// The values are created after the last compaction, so the store ends about as large as it was then.
func TestShrunkValuesGiveTheirSpaceBack(t *testing.T) {
	const keys, valueBytes = 12, 300 << 10
	for _, c := range []struct {
		name string
		// Each value shrinks to finalBytes once lag further ones have been written.
		finalBytes, lag int
	}{
		{"to a status", 20, keys},
		{"to a third", valueBytes / 3, keys},
		{"to a status, beside new values", 20, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCompactedDisk(t, keys, valueBytes)
				for i := range keys {
					mustUpdate(t, f.s, f.ref(i), Sync, write(f.value(keys+i)))
				}
				if !f.rewritesWithin(10 * reclaimInterval) {
					t.Fatal("the first overwrites caused no rewrite")
				}
				for i := keys; i < 2*keys+c.lag; i++ {
					if i < 2*keys {
						f.valueBytes = valueBytes
						mustUpdate(t, f.s, f.ref(i), Sync, write(f.value(keys+i)))
						assert.OK(t, f.s.space.compactAll(t.Context())) // only a value in a table leaves garbage
						time.Sleep(reclaimInterval)
					}
					if old := i - c.lag; old >= keys {
						f.valueBytes = c.finalBytes
						mustUpdate(t, f.s, f.ref(old), Sync, write(f.value(old)))
					}
				}
				if !f.rewritesWithin((garbage.IdleChecks + 2) * reclaimInterval) {
					t.Error("the tables were not rewritten")
				}
				mustClose(t, f.s)
			})
		})
	}
}

func TestJournalIsReleasedAfterDeletesButNotAfterOverwrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, valueBytes = 40, 100 << 10
		f := newCompactedDisk(t, 0, valueBytes)
		for i := range 2 * keys {
			mustUpdate(t, f.s, f.ref(i%keys), Sync, write(f.value(i)))
		}
		if f.rewritesWithin(5 * time.Minute) {
			t.Error("overwrites caused a rewrite, although there were no tables")
		}
		for i := range keys / 2 {
			mustUpdate(t, f.s, f.ref(i), Sync, writeTombstone)
		}
		if !f.rewritesWithin((garbage.IdleChecks + 2) * reclaimInterval) {
			t.Error("the deletes caused no rewrite")
		}
		mustClose(t, f.s)
	})
}

// rewritesWithin waits, and reports whether the reclaimer has moved the latest writes into tables meanwhile.
func (f *fullDisk) rewritesWithin(d time.Duration) bool {
	synctest.Wait()
	before := f.s.db.Metrics().Flush.Count
	time.Sleep(d)
	synctest.Wait()
	return f.s.db.Metrics().Flush.Count > before
}

// newCompactedDisk returns a store whose keys are all in tables. Its memtable has the default size, so that no
// checkpoint starts during a test.
func newCompactedDisk(t *testing.T, keys, valueBytes int) *fullDisk {
	t.Helper()
	return newCompactedDiskOf(t, 1<<30, keys, valueBytes)
}

func newCompactedDiskOf(t *testing.T, diskBytes int64, keys, valueBytes int) *fullDisk {
	t.Helper()
	f := &fullDisk{t: t, disk: newLimitedDisk(diskBytes), valueBytes: valueBytes, ref: inPartitions(4)}
	f.s = mustOpen(t, optionsWithSpaceLimits(f.disk, 1))
	synctest.Wait()
	for range keys {
		assert.OK(t, f.add())
	}
	assert.OK(t, f.s.space.compactAll(t.Context()))
	time.Sleep(2 * reclaimInterval) // the reclaimer notices the flush
	return f
}
