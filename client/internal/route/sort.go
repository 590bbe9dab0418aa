package route

import (
	"cmp"
	"slices"
)

// sortedBy returns the endpoints in the order of their ranks, and otherwise as given. It does not change its argument,
// and may return it.
//
// It asks for each rank once. Other goroutines change the health of endpoints, and a sort whose comparisons contradict
// each other can leave a failed endpoint before a healthy one.
func sortedBy[R cmp.Ordered](order []*Endpoint, rank func(*Endpoint) R) []*Endpoint {
	type ranked struct {
		endpoint *Endpoint
		rank     R
	}
	ranking := make([]ranked, 0, 16) // a constant capacity keeps the usual list off the heap
	for _, e := range order {
		ranking = append(ranking, ranked{e, rank(e)})
	}
	compare := func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) }
	if slices.IsSortedFunc(ranking, compare) {
		return order
	}
	slices.SortStableFunc(ranking, compare)
	sorted := make([]*Endpoint, len(ranking))
	for i, r := range ranking {
		sorted[i] = r.endpoint
	}
	return sorted
}

// withLast is like sortedBy, with the endpoints for which isLast is true at the end.
func withLast(order []*Endpoint, isLast func(*Endpoint) bool) []*Endpoint {
	return sortedBy(order, func(e *Endpoint) int {
		if isLast(e) {
			return 1
		}
		return 0
	})
}
