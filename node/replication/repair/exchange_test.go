package repair

import (
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/model/merkle"
	"dynamo/node/storage/store"
)

// One side has more than a page of keys, and the other has few or none.
func TestExchangeFillsAnEmptySide(t *testing.T) {
	const keys = 2*pageKeys + 100
	v := view(t)
	for side := range 2 {
		for _, other := range []int{0, 1, smallTree + 1} {
			t.Run(fmt.Sprint(side, "/", other), func(t *testing.T) {
				p := newPair(t, v)
				for i := range keys {
					p.disks[side].put(fmt.Sprint("k", i), object(1, "v"))
				}
				for i := range other {
					p.disks[1-side].put(fmt.Sprint("other", i), object(2, "w"))
				}
				assert.OK(t, p.synchronize())
				if n := len(p.disks[1-side].objects); n != keys+other || p.disks[0].tree != p.disks[1].tree {
					t.Fatalf("%d keys of %d", n, keys+other)
				}
			})
		}
	}
}

// A sweep with outdated rings stops transferring data and is not complete.
func TestSweepEndsWhenPartitionsMove(t *testing.T) {
	p := newPair(t, view(t))
	p.disks[0].put("k", object(1, "v"))
	m := &peerComparison{node: "n2"}
	p.Repairer.syncPeers(nil, []*peerComparison{m}, func(string) []store.TreeID { return p.disks[0].Trees() }, func() bool { return true })
	if err, _ := m.result(); !errors.Is(err, errRingsChanged) || len(p.disks[1].objects) > 0 {
		t.Fatalf("%v, and %d keys were moved", err, len(p.disks[1].objects))
	}
}

func TestDifferingRanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		digest := rapid.Custom(func(t *rapid.T) merkle.Digest {
			return merkle.Digest{Count: rapid.SampledFrom([]uint64{0, 1, 2, 40, smallBranch, smallBranch + 1, 2 * pageKeys}).Draw(t, "count")}
		})
		ours := rapid.SliceOfN(digest, merkle.Branches, merkle.Branches).Draw(t, "ours")
		theirs := rapid.SliceOfN(digest, 0, merkle.Branches).Draw(t, "theirs")
		covered := make(map[int]digestRange)
		end := 0
		for _, p := range differingRanges(ours, theirs, smallBranch) {
			if p.from < end || p.to <= p.from || p.to > merkle.Branches {
				t.Fatalf("part %+v after %d", p, end)
			}
			end = p.to
			for i := p.from; i < p.to; i++ {
				covered[i] = p
				if ours[i].Count > smallBranch && p.to > p.from+1 {
					t.Fatalf("branch %d of %d keys is not alone in %+v", i, ours[i].Count, p)
				}
			}
			if p.keys > pageKeys && !p.oversized(smallBranch) {
				t.Fatalf("%+v does not fit into a message", p)
			}
		}
		for _, i := range merkle.Differ(ours, theirs) {
			if _, ok := covered[i]; !ok {
				t.Fatalf("branch %d differs and is not compared", i)
			}
		}
	})
}
