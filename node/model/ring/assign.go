package ring

import (
	"cmp"
	"fmt"
	"slices"
)

// noMember is the owner of an orphan: a token that is unassigned or whose owner has left.
const noMember = int32(-1)

// assignment tracks token ownership while the membership history is replayed. Members are indices
// into the sorted record.
type assignment struct {
	record []Member
	zone   []int32 // per member: number of its zone
	live   []bool  // per member
	count  []int   // per member: tokens held, or to be held at the end of the step
	own    []int32 // per partition: owner of its token
	steps  uint64
	search search
	// displaced has, by partition, the former owners of its token that stay in the walk, oldest first.
	displaced map[int][]int32
}

func newAssignment(q int, record []Member) *assignment {
	a := &assignment{
		record: record,
		zone:   make([]int32, len(record)),
		live:   make([]bool, len(record)),
		count:  make([]int, len(record)),
		own:    slices.Repeat([]int32{noMember}, q),

		displaced: make(map[int][]int32),
	}
	zones := make(map[string]int32)
	for i, m := range record {
		z, ok := zones[m.Zone]
		if !ok {
			z = int32(len(zones))
			zones[m.Zone] = z
		}
		a.zone[i] = z
	}
	a.search = newSearch(q, len(record))
	return a
}

// apply applies one step of the history. It first computes each member's token count and then
// places the tokens.
func (a *assignment) apply(s step) error {
	a.steps++
	rnd := splitmix(a.steps)
	for _, i := range s.joined {
		a.live[i] = true
	}
	if s.left >= 0 {
		a.leave(s)
	}
	members := a.members()
	switch {
	case len(members) > len(a.own):
		return fmt.Errorf("%w: %d members, %d partitions", ErrTooManyMembers, len(members), len(a.own))
	case len(members) == 0:
		return nil // all tokens wait for the next member
	}
	take := make([]int, len(a.record)) // orphans each member receives
	give := make([]int, len(a.record)) // tokens each member cedes to the newcomer
	loads := a.loads(members)
	for range a.orphans() {
		i := loads.leastLoaded()
		a.count[i]++
		take[i]++
	}
	newcomer := noMember
	if len(s.joined) == 1 {
		newcomer = int32(s.joined[0])
		a.shed(loads, newcomer, take)
		a.planSteals(loads, newcomer, give)
	}
	from := slices.Clone(a.own)
	orphans := a.orphanPositions()
	a.fill(orphans, take, &rnd)
	if newcomer != noMember {
		a.steal(newcomer, give, &rnd)
	}
	a.search.improve(a, members, from, orphans, newcomer, &rnd)
	a.updateDisplaced(from, newcomer)
	return nil
}

// leave removes a member. Its tokens go to its replacement, if any, or become orphans.
func (a *assignment) leave(s step) {
	replacement := noMember
	if len(s.joined) == 1 {
		replacement = int32(s.joined[0])
		a.count[replacement] = a.count[s.left]
	}
	a.live[s.left] = false
	a.count[s.left] = 0
	for p, o := range a.own {
		if o == int32(s.left) {
			a.own[p] = replacement
		}
	}
	a.renameDisplaced(int32(s.left), replacement)
	a.search.rename(int32(s.left), replacement)
}

func (a *assignment) members() []int32 {
	var members []int32
	for i, live := range a.live {
		if live {
			members = append(members, int32(i))
		}
	}
	return members
}

func (a *assignment) orphans() int {
	held := 0
	for _, n := range a.count {
		held += n
	}
	return len(a.own) - held
}

func (a *assignment) orphanPositions() []int32 {
	var orphans []int32
	for p, o := range a.own {
		if o == noMember {
			orphans = append(orphans, int32(p))
		}
	}
	return orphans
}

// loads compares members by their excess: tokens held minus their share by weight, in units of
// 1/total tokens. With 2^16 tokens and a total weight of 2^32, this fits in an int64.
type loads struct {
	a       *assignment
	members []int32
	total   int64 // sum of all weights
}

func (a *assignment) loads(members []int32) loads {
	l := loads{a: a, members: members}
	for _, i := range members {
		l.total += int64(a.record[i].Weight)
	}
	return l
}

func (l loads) excess(i int32) int64 {
	return int64(l.a.count[i])*l.total - int64(len(l.a.own))*int64(l.a.record[i].Weight)
}

// leastLoaded returns the member that gets the next token: a member without tokens, or else the one
// with the lowest excess. Ties go to the first in the record.
func (l loads) leastLoaded() int32 {
	return slices.MinFunc(l.members, func(x, y int32) int {
		if (l.a.count[x] == 0) != (l.a.count[y] == 0) {
			return cmp.Compare(min(l.a.count[x], 1), min(l.a.count[y], 1))
		}
		return cmp.Compare(l.excess(x), l.excess(y))
	})
}

// mostLoaded returns the member with the highest excess, or noMember. It skips the newcomer and
// members with only one token.
func (l loads) mostLoaded(newcomer int32) int32 {
	best := noMember
	for _, i := range l.members {
		eligible := i != newcomer && l.a.count[i] > 1
		if eligible && (best == noMember || l.excess(i) > l.excess(best)) {
			best = i
		}
	}
	return best
}

// shed takes away the tokens that a replacement member has inherited beyond its share. It picks
// them at even intervals, leaves them without an owner, and records in take who receives them.
func (a *assignment) shed(l loads, newcomer int32, take []int) {
	held, shed := a.count[newcomer], 0
	for a.count[newcomer] > 1 {
		i := l.leastLoaded()
		if i == newcomer || l.excess(newcomer)-l.excess(i) <= l.total {
			break
		}
		a.count[newcomer]--
		a.count[i]++
		take[i]++
		shed++
	}
	if shed == 0 {
		return
	}
	seen := 0
	for p, o := range a.own {
		if o != newcomer {
			continue
		}
		if (seen+1)*shed/held > seen*shed/held {
			a.own[p] = noMember
		}
		seen++
	}
}

// planSteals computes how many tokens the newcomer takes from each member. It takes one at a time
// from the most loaded member, for as long as that narrows the gap between the two.
func (a *assignment) planSteals(l loads, newcomer int32, give []int) {
	for {
		i := l.mostLoaded(newcomer)
		if i == noMember {
			return
		}
		if a.count[newcomer] > 0 && l.excess(i)-l.excess(newcomer) <= l.total {
			return
		}
		a.count[i]--
		a.count[newcomer]++
		give[i]++
	}
}

// steal chooses the newcomer's tokens. For evenly spaced, jittered positions on the ring, it takes
// the nearest token whose owner still has tokens to give.
func (a *assignment) steal(newcomer int32, give []int, rnd *splitmix) {
	left, q := 0, len(a.own)
	for _, n := range give {
		left += n
	}
	total := left
	for ; left > 0; left-- {
		at := ((total-left)*q + rnd.below(q)) / total
		for d := range q { // at, at+1, at-1, at+2, ...
			offset := (d + 1) / 2
			if d%2 == 0 {
				offset = -offset
			}
			p := (at + offset + q) & (q - 1)
			if o := a.own[p]; o != newcomer && give[o] > 0 {
				give[o]--
				a.own[p] = newcomer
				break
			}
		}
	}
}

// lookahead is the number of candidates that fill considers for a token.
const lookahead = 64

// fill assigns take[i] orphans to each member i. A member's tokens are evenly spaced, with jitter
// so that the order of members varies around the ring. Each token goes to the first upcoming
// candidate with the lowest conflict score.
func (a *assignment) fill(orphans []int32, take []int, rnd *splitmix) {
	type turn struct {
		time   uint64
		member int32
	}
	turns := make([]turn, 0, len(orphans))
	for i, n := range take {
		for k := range n {
			turns = append(turns, turn{(uint64(k)<<32 + rnd.next()>>32) / uint64(n), int32(i)})
		}
	}
	slices.SortFunc(turns, func(x, y turn) int {
		return cmp.Or(cmp.Compare(x.time, y.time), cmp.Compare(x.member, y.member))
	})
	for _, p := range orphans {
		best, minConflicts := 0, 1<<30
		for c := range min(lookahead, len(turns)) {
			if conflicts := a.conflicts(int(p), turns[c].member); conflicts < minConflicts {
				best, minConflicts = c, conflicts
			}
			if minConflicts == 0 {
				break
			}
		}
		a.own[p] = turns[best].member
		copy(turns[1:], turns[:best])
		turns = turns[1:]
	}
}

// conflicts returns the penalty for giving the token of p to member. Each nearby token adds 8 if it
// belongs to the same member, or 1 if it belongs to the same zone, weighted by its closeness.
func (a *assignment) conflicts(p int, member int32) int {
	found, q := 0, len(a.own)
	for d := 1; d < depth; d++ {
		for _, o := range [2]int32{a.own[(p+d)&(q-1)], a.own[(p-d+q)&(q-1)]} {
			switch {
			case o == noMember:
			case o == member:
				found += 8 * (depth - d)
			case a.zone[o] == a.zone[member]:
				found += depth - d
			}
		}
	}
	return found
}

// splitmix is the SplitMix64 generator (Steele, Lea and Flood, 2014). It is implemented here
// because its output determines data placement and must never change.
type splitmix uint64

func (s *splitmix) next() uint64 {
	*s += 0x9e3779b97f4a7c15
	z := uint64(*s)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// below returns a number in [0, n). n must be less than 2^32.
func (s *splitmix) below(n int) int { return int(s.next() >> 32 * uint64(n) >> 32) }
