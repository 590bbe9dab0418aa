package ring

import "slices"

const (
	// depth is the number of leading preference list positions that are balanced. It covers N = 2
	// and 3; larger N are balanced only approximately.
	depth = 3
	// maxWalk limits how far the search walks to find a rare zone. It bounds the search time and
	// does not truncate the final preference lists.
	maxWalk = 64
	// The search ends after budget walk steps, or after maxFailedSwaps consecutive attempts without
	// improvement (fewer if few swaps are possible).
	budget         = 1 << 19
	maxFailedSwaps = 1 << 11
	// These are the weights of the cost function. unit is the cost of an imbalance of one replica.
	// pairCost penalizes lists that often begin with the same two nodes. longCost penalizes long
	// walks, which result from adjacent tokens of one owner or zone. moveCost is the cost of each
	// moved replica.
	unit     = 1 << 10
	pairCost = unit
	longCost = unit / 2
	moveCost = unit
	// maxPairs is the number of members up to which pairs are counted.
	maxPairs = 256
)

// search is a greedy local search that improves token placement. Its swaps change neither a
// member's token count nor the number of tokens that the step moves.
//
// The cost function favours replica counts proportional to weights, short walks, few moved
// replicas, and many different second nodes for each first node, since they take its load when it
// is down. Imbalance is the sum of count^2/weight, which is minimal for proportional counts and
// gives the closest fit where zones rule those out.
type search struct {
	// These are indexed by partition. top holds the first depth entries of its preference list,
	// padded with noMember. end is the distance that the walk covered to find them. base is the
	// value that top had before the current step.
	top  [][depth]int32
	end  []int32
	base [][depth]int32

	need     [depth]int // per round: number of nodes it contributes to top
	limit    int        // maximum walk length
	replicas [depth][]int64
	price    []int64 // per member: unit divided by its relative weight
	pairs    []int64 // counts of (first, second) by slot; nil above maxPairs members
	slot     []int32 // per member: index among the live members
	numLive  int32
	work     int

	generation uint64
	seen       []uint64 // per member: generation in which the walk met it
	zoneSeen   []uint64
	inZone     []int32
	touched    []uint64 // per partition
	undo       []undo
}

type undo struct {
	p   int32
	top [depth]int32
	end int32
}

func newSearch(q, members int) search {
	s := search{
		top: make([][depth]int32, q), end: make([]int32, q), base: make([][depth]int32, q),
		limit: min(q, maxWalk), price: make([]int64, members), slot: make([]int32, members),
		seen: make([]uint64, members), zoneSeen: make([]uint64, members), inZone: make([]int32, members),
		touched: make([]uint64, q),
	}
	for i := range s.top {
		s.top[i] = empty()
	}
	for n := range s.replicas {
		s.replicas[n] = make([]int64, members)
	}
	return s
}

func empty() [depth]int32 { return [depth]int32{noMember, noMember, noMember} }

// rename reassigns the replicas of a departed member to its replacement.
func (s *search) rename(left, replacement int32) {
	for p := range s.top {
		for n, i := range s.top[p] {
			if i == left {
				s.top[p][n] = replacement
			}
		}
	}
}

// improve swaps tokens to lower the cost of the placement that a step has produced. from holds the
// token owners before the step assigned any. orphans lists the tokens that had no owner then.
func (s *search) improve(a *assignment, members, from, orphans []int32, newcomer int32, rnd *splitmix) {
	s.begin(a, members)
	if len(members) == 1 {
		return
	}
	stolen := s.stolen(a, from, newcomer)
	byOwner := make([][]int32, len(a.record)) // positions by owner before the step
	if len(stolen) > 0 {
		for p, o := range from {
			if o != noMember {
				byOwner[o] = append(byOwner[o], int32(p))
			}
		}
	}
	swaps := len(orphans) * (len(orphans) - 1)
	for _, p := range stolen {
		swaps += len(byOwner[from[p]]) - 1
	}
	for failed := 0; failed < min(maxFailedSwaps, 2*swaps) && s.work < budget; failed++ {
		pick := rnd.below(len(stolen) + len(orphans))
		if pick >= len(stolen) {
			i, j := orphans[pick-len(stolen)], orphans[rnd.below(len(orphans))]
			if a.own[i] != a.own[j] && s.try(a, i, j) {
				failed = 0
			}
			continue
		}
		i := stolen[pick]
		kept := byOwner[from[i]]
		j := kept[rnd.below(len(kept))]
		if a.own[j] != newcomer && s.try(a, i, j) {
			stolen[pick], failed = j, 0
		}
	}
}

// stolen lists the positions that the newcomer took from members.
func (s *search) stolen(a *assignment, from []int32, newcomer int32) []int32 {
	var stolen []int32
	for p, o := range a.own {
		if o == newcomer && from[p] != newcomer && from[p] != noMember {
			stolen = append(stolen, int32(p))
		}
	}
	return stolen
}

// begin sets the search up for the members of this step.
func (s *search) begin(a *assignment, members []int32) {
	copy(s.base, s.top)
	s.work = 0
	clear(s.inZone)
	heaviest := 0
	var zones [depth]int // zones with more than r members
	for _, i := range members {
		if r := s.inZone[a.zone[i]]; r < depth {
			zones[r]++
		}
		s.inZone[a.zone[i]]++
		heaviest = max(heaviest, a.record[i].Weight)
	}
	left := min(depth, len(members))
	for r := range zones {
		s.need[r] = min(zones[r], left)
		left -= s.need[r]
	}
	for n := range s.replicas {
		clear(s.replicas[n])
	}
	s.numLive, s.pairs = int32(len(members)), nil
	if len(members) <= maxPairs {
		s.pairs = make([]int64, len(members)*len(members))
	}
	for slot, i := range members {
		s.slot[i] = int32(slot)
		s.price[i] = unit * int64(heaviest) / int64(a.record[i].Weight)
	}
	for p := range s.top {
		s.walk(a, int32(p))
		s.add(int32(p), 1)
	}
}

// walk computes the top of the preference list of p.
func (s *search) walk(a *assignment, p int32) {
	s.generation++
	generation, mask := s.generation, int32(len(a.own)-1)
	missing := 0
	var begin [depth]int // where each round begins in the top
	for r, n := range s.need {
		begin[r] = missing
		missing += n
	}
	need, top := s.need, empty()
	d := int32(0)
	for ; ; d++ {
		if o := a.own[(p+d)&mask]; s.seen[o] != generation {
			s.seen[o] = generation
			z := a.zone[o]
			if s.zoneSeen[z] != generation {
				s.zoneSeen[z], s.inZone[z] = generation, 0
			}
			r := s.inZone[z]
			s.inZone[z]++
			if r < depth && need[r] > 0 {
				top[begin[r]] = o
				begin[r]++
				need[r]--
				missing--
			}
		}
		if missing == 0 || int(d) == s.limit-1 {
			break
		}
	}
	s.work += int(d) + 1
	s.top[p], s.end[p] = top, d
}

// add adds top[p] to the counts (sign 1) or removes it (-1), and returns the change in cost.
func (s *search) add(p int32, sign int64) int64 {
	cost := sign * longCost * int64(s.end[p])
	if first, second := s.top[p][0], s.top[p][1]; second != noMember && s.pairs != nil {
		n := &s.pairs[s.slot[first]*s.numLive+s.slot[second]]
		cost += pairCost * (2*sign**n + 1)
		*n += sign
	}
	for place, i := range s.top[p] {
		if i == noMember {
			continue
		}
		for n := max(1, place); n < depth; n++ { // n+1 replicas
			cost += s.price[i] * (2*sign*s.replicas[n][i] + 1)
			s.replicas[n][i] += sign
		}
		if base := s.base[p]; base[0] != noMember && !slices.Contains(base[:], i) {
			cost += sign * moveCost
		}
	}
	return cost
}

// try swaps the owners of two tokens, and reverts the swap unless it lowers the cost. It recomputes
// only the walks that pass either token. These start in a contiguous range before the token: if a
// walk ends before reaching the token, so do all walks that start earlier.
func (s *search) try(a *assignment, i, j int32) bool {
	s.undo = s.undo[:0]
	s.generation++
	mark, mask := s.generation, int32(len(a.own)-1)
	delta := int64(0)
	for _, t := range [2]int32{i, j} {
		for d := range int32(s.limit) {
			p := (t - d) & mask
			if s.end[p] < d {
				break
			}
			if s.touched[p] == mark {
				continue
			}
			s.touched[p] = mark
			s.undo = append(s.undo, undo{p, s.top[p], s.end[p]})
			delta += s.add(p, -1)
		}
	}
	a.own[i], a.own[j] = a.own[j], a.own[i]
	for _, u := range s.undo {
		s.walk(a, u.p)
		delta += s.add(u.p, 1)
	}
	if delta < 0 {
		return true
	}
	a.own[i], a.own[j] = a.own[j], a.own[i]
	for _, u := range s.undo {
		s.add(u.p, -1)
	}
	for _, u := range s.undo {
		s.top[u.p], s.end[u.p] = u.top, u.end
		s.add(u.p, 1)
	}
	return false
}
