package ring

import "slices"

// preferenceLists computes the preference lists of all partitions. list[p] is the offset of p's
// list in names. Equal lists are stored once.
//
// [Ring.PreferenceList] is defined by repeated walks around the ring, but can be computed directly.
// Sort the nodes by when a walk from p first visits them, and number them 0, 1, ... within each
// zone: round r takes the nodes numbered r, in visit order. The visit order from p is the visit
// order from p+1 with the owner of p moved to the front. One backward pass over the ring therefore
// gives all lists in O(Q * members) time.
func preferenceLists(own []int32, displaced map[int][]int32, record []Member, zone []int32, live int) (list []uint32, names []string) {
	order := visitOrder(own, displaced, len(record), live)
	list = make([]uint32, len(own))
	known := make(map[string]uint32) // offset by encoded list
	var members []int32              // all lists, concatenated
	ranks := newRanking(len(record), live)
	key := make([]byte, 0, 4*live)
	for p := len(own) - 1; p >= 0; p-- {
		for _, former := range displaced[p] {
			moveToFront(order, former)
		}
		moveToFront(order, own[p])
		key = key[:0]
		sorted := ranks.sort(order, zone)
		for _, i := range sorted {
			key = append(key, byte(i>>24), byte(i>>16), byte(i>>8), byte(i))
		}
		at, ok := known[string(key)]
		if !ok {
			at = uint32(len(members))
			known[string(key)] = at
			members = append(members, sorted...)
		}
		list[p] = at
	}
	names = make([]string, len(members))
	for at, i := range members {
		names[at] = record[i].ID
	}
	return list, names
}

// visitOrder returns the owners in the order in which a walk from partition 0 first visits them.
func visitOrder(own []int32, displaced map[int][]int32, members, live int) []int32 {
	order := make([]int32, 0, live)
	visited := make([]bool, members)
	visit := func(o int32) {
		if !visited[o] {
			visited[o] = true
			order = append(order, o)
		}
	}
	for p, o := range own {
		visit(o)
		for _, former := range slices.Backward(displaced[p]) {
			visit(former)
		}
	}
	return order
}

func moveToFront(order []int32, o int32) {
	previous := o
	for i, x := range order {
		order[i] = previous
		if x == o {
			return
		}
		previous = x
	}
}

// ranking is a stable counting sort of nodes by their number within their zone.
type ranking struct {
	inZone []int32 // per zone: nodes met so far
	rank   []int32 // per position in the order
	start  []int32 // per rank: where its nodes begin
	out    []int32
}

func newRanking(zones, live int) *ranking {
	return &ranking{
		inZone: make([]int32, zones),
		rank:   make([]int32, live),
		start:  make([]int32, live+1),
		out:    make([]int32, live),
	}
}

func (r *ranking) sort(order, zone []int32) []int32 {
	clear(r.inZone)
	clear(r.start)
	for at, i := range order {
		rank := r.inZone[zone[i]]
		r.inZone[zone[i]]++
		r.rank[at] = rank
		r.start[rank+1]++
	}
	for i := 1; i < len(r.start); i++ {
		r.start[i] += r.start[i-1]
	}
	for at, i := range order {
		rank := r.rank[at]
		r.out[r.start[rank]] = i
		r.start[rank]++
	}
	return r.out
}
