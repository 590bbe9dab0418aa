package store

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

// withSettableClock returns options whose clock is at a fixed time plus the offset.
func withSettableClock() (o Options, offset *atomic.Int64) {
	o, offset = testOptions(vfs.NewMem(), 1), new(atomic.Int64)
	o.HistoryAge = time.Hour
	o.Now = func() time.Time { return time.Unix(2e9, 0).Add(time.Duration(offset.Load())) }
	return o, offset
}

func TestWrongClockAtOpenAgesNothing(t *testing.T) {
	for _, step := range []time.Duration{48 * time.Hour, -48 * time.Hour} {
		o, offset := withSettableClock()
		ref := own(0, 1, "k")
		for n, at := range []time.Duration{0, step, 0, step} {
			offset.Store(int64(at))
			s := mustOpen(t, o)
			if got := s.SavedTrustedMs(); got != uint64(n) {
				t.Errorf("run %d: SavedTrustedMs = %d", n, got)
			}
			logRange(t, s, 1, uint64(n+1), uint64(n+1))
			storeReceipt(t, s, ref, byte(n+1))
			assert.OK(t, s.trimHistory(t.Context()))
			wantHistory(t, s, 1, dotRange(1, uint64(n+1)))
			if !hasReceipt(t, s, ref, 1) {
				t.Errorf("step %s, run %d: the first receipt is gone", step, n)
			}
			assert.OK(t, s.SaveClock(uint64(n+1)))
			mustClose(t, s)
		}
	}
}

// Release 0.4 stored wall clock times, and no clock.
func TestWallClockTimesOfEarlierReleasesAge(t *testing.T) {
	for _, tc := range []struct{ loggedAt, keptFor time.Duration }{
		{-45 * time.Minute, 15 * time.Minute},
		{100_000 * time.Hour, time.Hour},
	} {
		o, offset := withSettableClock()
		offset.Store(int64(tc.loggedAt))
		s := mustOpen(t, o)
		logRange(t, s, 1, 1, 1)
		mustClose(t, s)
		offset.Store(0)
		s = mustOpen(t, o)
		offset.Store(int64(tc.keptFor))
		assert.OK(t, s.trimHistory(t.Context()))
		wantHistory(t, s, 1, dotRange(1, 1))
		offset.Add(int64(time.Second))
		assert.OK(t, s.trimHistory(t.Context()))
		wantHistory(t, s, 1, nil)
	}
}

// Expiry waits for renewals in hints, so their reported age must never be too low.
func TestHintWaitIncludesDowntime(t *testing.T) {
	o, offset := withSettableClock()
	s := mustOpen(t, o)
	mustUpdate(t, s, hintFor("n2", 0, 1, "k"), Sync, write("v"))
	for range 2 {
		offset.Add(int64(time.Minute))
		assert.OK(t, s.SaveClock(0))
		mustClose(t, s)
		offset.Add(int64(time.Hour))
		s = mustOpen(t, o)
	}
	st := s.HintStats()["n2"]
	if age := s.Clock().Age(st.Oldest); age != 2*time.Minute || st.LongestWait != 2*time.Hour+2*time.Minute {
		t.Errorf("the hint is %s old and has waited %s", age, st.LongestWait)
	}
}

// hintTotals returns HintStats without the field that depends on the current time.
func hintTotals(s *Store) map[string]HintStat {
	stats := s.HintStats()
	for node, st := range stats {
		st.LongestWait = 0
		stats[node] = st
	}
	return stats
}

// A node saves its clock when idle and at each stop. Without the space guard, that write could end it.
func TestSaveClockLeavesFullDiskAlone(t *testing.T) {
	disk := vfs.NewMem()
	s := mustOpen(t, testOptions(disk, 1))
	for _, tc := range []struct {
		free  uint64
		saved bool
	}{{0, false}, {mib, true}} {
		setFree(disk, tc.free)
		assert.OK(t, s.SaveClock(1))
		_, saved, err := s.Meta(metaClock)
		assert.OK(t, err)
		if saved != tc.saved {
			t.Errorf("with %d bytes free: saved is %t, want %t", tc.free, saved, tc.saved)
		}
	}
}
