package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// HangKinds lists the kinds of fault that leave a node running on a disk that does not return in time.
func HangKinds() []Kind { return []Kind{HangWrites, HangAll, SlowDisk} }

// addHang gives half of the plans one of HangKinds. It begins in the first half of the run, and lasts long enough for
// requests to be judged after the node has had time to notice it.
func (p *Plan) addHang(r *rand.Rand) {
	if r.IntN(2) == 0 || p.Length < 2*time.Second {
		return
	}
	kinds := HangKinds()
	hang := Fault{Kind: kinds[r.IntN(len(kinds))], At: between(r, 0, p.Length/2), For: between(r, 3*time.Second, 8*time.Second)}
	if p.Aged() {
		hang.At = max(hang.At, p.Faults[0].At) // the cluster ages before its first fault
	}
	hang.Draw(r, p.Nodes)
	p.Faults = append(p.Faults, hang)
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}
