package store

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// gapDisk is a store on a file system that can lose power.
type gapDisk struct {
	*Store
	t  *testing.T
	fs *vfs.MemFS
	// seed is different for each start.
	seed byte
}

func openGapDisk(t *testing.T, fs *vfs.MemFS) gapDisk {
	t.Helper()
	return openSeededGapDisk(t, fs, 1)
}

func openSeededGapDisk(t *testing.T, fs *vfs.MemFS, seed byte) gapDisk {
	t.Helper()
	s, err := Open(Options{Dir: "data", FS: fs, Rand: seeded(seed), Now: time.Now, OnFatal: func(err error) { t.Error(err) }})
	assert.OK(t, err)
	d := gapDisk{s, t, fs, seed}
	t.Cleanup(func() { assert.OK(d.t, s.Close()) })
	return d
}

func (d gapDisk) afterPowerCut() gapDisk {
	assert.OK(d.t, d.Flush(d.t.Context()))
	return openSeededGapDisk(d.t, d.fs.CrashClone(vfs.CrashCloneCfg{}), d.seed+1)
}

func gapRef(key string) Ref { return Ref{Partition: 3, Keyspace: 7, Key: []byte(key)} }

func gapDots(from, to uint64) causal.Dots {
	return causal.Dots{{Actor: causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1}, From: from, To: to}}
}

func (d gapDisk) miss(key string, dots causal.Dots) {
	d.t.Helper()
	_, err := d.Update(d.t.Context(), gapRef(key), Buffered, func(r Record) (Record, error) {
		r.Object, _ = r.Object.Put(r.Object.Context, dots[0].Actor, causal.Value{Bytes: []byte("v")})
		r.Missed = dots
		return r, nil
	})
	assert.OK(d.t, err)
}

func (d gapDisk) narrow(key string, dots causal.Dots, wantClosed bool) {
	d.t.Helper()
	if closed, err := d.NarrowGap(gapRef(key), dots); err != nil || closed != wantClosed {
		d.t.Fatalf("narrowing the gap of %s: got closed=%v, error %v", key, closed, err)
	}
}

// expect compares the gaps, in key order, and their count. It reads one gap for each page.
func (d gapDisk) expect(want ...causal.Dots) {
	d.t.Helper()
	var after []byte
	for i := 0; i <= len(want); i++ {
		page, err := d.Gaps(gapRef("").Tree(), after, 1)
		assert.OK(d.t, err)
		if i == len(want) && len(page) == 0 {
			break
		}
		if i == len(want) || len(page) != 1 || !page[0].Dots.Equal(want[i]) {
			d.t.Fatalf("gap %d is %v, want %v", i, page, want[i:])
		}
		after = page[0].Ref.Key
	}
	if got := d.GapState().Trees[gapRef("").Tree()].Count; got != len(want) {
		d.t.Fatalf("counted %d gaps, want %d", got, len(want))
	}
}

func TestGapsSurvivePowerCuts(t *testing.T) {
	d := openGapDisk(t, vfs.NewCrashableMem())
	d.miss("a", gapDots(1, 5))
	d.miss("b", gapDots(1, 2))
	before := d.GapState().Opened
	d.miss("a", gapDots(6, 9))
	if d.GapState().Opened <= before {
		t.Error("a wider gap has no new sequence number")
	}
	d.expect(gapDots(1, 9), gapDots(1, 2))

	d = d.afterPowerCut()
	d.expect(gapDots(1, 9), gapDots(1, 2))
	d.narrow("a", gapDots(1, 5), false)
	d.narrow("b", gapDots(1, 5), true)
	d.narrow("b", gapDots(1, 5), false)
	d.expect(gapDots(6, 9))
	d.afterPowerCut().expect(gapDots(6, 9))
}

func TestLostLogIsRemembered(t *testing.T) {
	d := openGapDisk(t, vfs.NewCrashableMem())
	assert.OK(d.t, d.reclaimHistory(t.Context(), historySpan(), trimCorrupt))
	d = d.afterPowerCut()
	seen := d.GapState()
	if !seen.LogLost || seen.Count() != 1 {
		t.Fatalf("after a discard: got %+v", seen)
	}
	assert.OK(d.t, d.MarkLogLost())
	assert.OK(d.t, d.ClearLogLost(seen.Opened))
	if seen = d.GapState(); !seen.LogLost {
		t.Fatal("clearing the first loss has cleared the second")
	}
	assert.OK(d.t, d.ClearLogLost(seen.Opened))
	if d.GapState().LogLost || d.afterPowerCut().GapState().LogLost {
		t.Fatal("the mark has stayed")
	}
}

func TestLostLogWaitsForRoom(t *testing.T) {
	d := openGapDisk(t, vfs.NewCrashableMem())
	assert.OK(d.t, d.markLogLost(1000))
	for _, limit := range []int64{999, 1000} {
		d.history.spaceLimit.Store(limit)
		if got := d.GapState().LogLost; got != (limit == 1000) {
			t.Errorf("with room for %d bytes: got LogLost=%v", limit, got)
		}
	}
}

func TestUnreadableGapMarksLogLost(t *testing.T) {
	d := openGapDisk(t, vfs.NewCrashableMem())
	d.miss("a", gapDots(1, 5))
	assert.OK(d.t, d.commitEntry(record.GapKey(gapRef("a")), []byte("garbage")))
	d.miss("a", gapDots(6, 9))
	d.expect(nil)
	d.narrow("a", nil, true)
	if state := d.GapState(); !state.LogLost || len(state.Trees) > 0 {
		t.Errorf("got %+v, want only a lost log", state)
	}
}

func TestReplacedRecordOpensGap(t *testing.T) {
	d := openGapDisk(t, vfs.NewCrashableMem())
	key, err := gapRef("a").Encode()
	assert.OK(d.t, err)
	assert.OK(d.t, d.commitEntry(key, []byte(record.Damaged)))
	var o causal.Object
	for range 3 {
		o, _ = o.PutWithHistory(o.Basis(), gapDots(1, 1)[0].Actor, causal.Value{Bytes: []byte("v")})
	}
	if replaced, err := d.ReplaceCorrupt(t.Context(), gapRef("a"), o); err != nil || !replaced {
		t.Fatalf("got replaced=%v, error %v", replaced, err)
	}
	d.expect(gapDots(1, 3))
}
