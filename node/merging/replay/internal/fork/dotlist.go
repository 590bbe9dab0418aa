package fork

import (
	"slices"

	"dynamo/node/model/causal"
)

// dotList is a growing set of scattered dots, as the sorted counters of each actor. Unlike with [causal.Dots], adding a
// dot and finding the last ones do not take longer as the set grows.
type dotList struct {
	counters map[causal.Actor][]uint64
}

func (l *dotList) add(d causal.Dot) {
	if l.counters == nil {
		l.counters = make(map[causal.Actor][]uint64)
	}
	counters := l.counters[d.Actor]
	if i, found := slices.BinarySearch(counters, d.Counter); !found {
		l.counters[d.Actor] = slices.Insert(counters, i, d.Counter)
	}
}

// addAll sorts dots, so that most of them are appended.
func (l *dotList) addAll(dots []causal.Dot) {
	slices.SortFunc(dots, causal.Dot.Compare)
	for _, d := range dots {
		l.add(d)
	}
}

// last returns the last n dots of each actor that are within some dots.
func (l *dotList) last(within causal.Dots, n int) causal.Dots {
	var dots []causal.Dot
	left := 0
	for i, r := range slices.Backward(within) {
		if i == len(within)-1 || r.Actor != within[i+1].Actor {
			left = n
		}
		counters := l.counters[r.Actor]
		end, _ := slices.BinarySearch(counters, r.To+1)
		for ; left > 0 && end > 0 && counters[end-1] >= r.From; left, end = left-1, end-1 {
			dots = append(dots, causal.Dot{Actor: r.Actor, Counter: counters[end-1]})
		}
	}
	return causal.DotsOf(dots...)
}

// AppendForReplay appends d, unless the list is already too long for applyFew, which then refuses it.
func AppendForReplay(writes []causal.Dot, d causal.Dot) []causal.Dot {
	if len(writes) > causal.MaxMerges {
		return writes
	}
	return append(writes, d)
}
