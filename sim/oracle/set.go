package oracle

import (
	"math/bits"
	"slices"
)

// set is an immutable set of change numbers. Its words correspond to the fields of document.Marks.
type set []uint64

func (s set) word(i int) uint64 {
	if i < len(s) {
		return s[i]
	}
	return 0
}

func (s set) has(n int) bool { return s.word(n/marksPerField)>>(n%marksPerField)&1 == 1 }

func (s set) empty() bool { return !slices.ContainsFunc(s, func(w uint64) bool { return w != 0 }) }

func (s set) with(n int) set {
	out := make(set, max(len(s), n/marksPerField+1))
	copy(out, s)
	out[n/marksPerField] |= 1 << (n % marksPerField)
	return out
}

func (s set) union(t set) set {
	out := make(set, max(len(s), len(t)))
	for i := range out {
		out[i] = s.word(i) | t.word(i)
	}
	return out
}

func (s set) minus(t set) set {
	out := make(set, len(s))
	for i := range out {
		out[i] = s[i] &^ t.word(i)
	}
	return out
}

func (s set) intersect(t set) set { return s.minus(s.minus(t)) }

// all yields the numbers in ascending order.
func (s set) all(yield func(int) bool) {
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			if !yield(i*marksPerField + bits.TrailingZeros64(w)) {
				return
			}
		}
	}
}
