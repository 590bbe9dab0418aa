package ring

import "math/bits"

// Partition is the number of one of the Q equal slices of the ring, in the order
// of their hashes.
type Partition uint32

// Ring is the assignment of all partitions at one point of the membership
// history. It is immutable, and safe for concurrent use.
type Ring struct {
	shift  int
	tokens map[string]int // token count by live member
	// The preference list of p is names[list[p]:][:len(tokens)]. Equal lists are stored once, so
	// three nodes need at most six lists for any Q.
	list  []uint32
	names []string
}

// New computes the ring of q partitions from the membership record, which may be in any order. The
// errors are ErrPartitions, ErrNoMembers, ErrTooManyMembers and ErrMember.
//
// Every member gets at least one token and otherwise its share by weight. A join
// takes the fewest tokens that balance needs, from the most overloaded members; a
// leave hands the leaver's tokens to the least loaded; no other token moves.
//
// The running time grows with q and the number of events: up to about 15 ms per event with 30
// members and q = 4096. The ring uses at most 16 bytes per partition and live member.
func New(q int, members []Member) (*Ring, error) {
	record, err := sorted(q, members)
	if err != nil {
		return nil, err
	}
	a := newAssignment(q, record)
	for _, s := range history(record) {
		if err := a.apply(s); err != nil {
			return nil, err
		}
	}
	r := &Ring{shift: 64 - bits.TrailingZeros(uint(q)), tokens: make(map[string]int)}
	for i, m := range record {
		if a.live[i] {
			r.tokens[m.ID] = a.count[i]
		}
	}
	r.list, r.names = preferenceLists(a.own, a.displaced, record, a.zone, len(r.tokens))
	return r, nil
}

// Q is the number of partitions.
func (r *Ring) Q() int { return len(r.list) }

// Partition is the partition of a hash: its top log2(Q) bits.
func (r *Ring) Partition(hash uint64) Partition { return Partition(hash >> r.shift) }

// Owner is the member that holds the token of p, the first of its preference
// list. p must be less than Q.
func (r *Ring) Owner(p Partition) string { return r.names[r.list[p]] }

// Tokens returns the number of tokens that id holds, or 0 if it is not a member.
func (r *Ring) Tokens(id string) int { return r.tokens[id] }

// PreferenceList returns all members in the order in which they are asked for
// keys of p, so that for every N the first N are the primaries and the rest the
// fallbacks. p must be less than Q. The slice is shared and must not be modified;
// the call does not allocate.
//
// The list comes from a clockwise walk over the token owners, starting at p. The walk proceeds in
// rounds, each of which takes one unlisted node from every zone that still has one. The first N
// nodes therefore span as many zones as possible (Dynamo paper, sections 4.3 and 4.6).
func (r *Ring) PreferenceList(p Partition) []string {
	from, to := int(r.list[p]), int(r.list[p])+len(r.tokens)
	return r.names[from:to:to]
}

// Replicas is the number of partitions that have id among the first n of their
// preference list. It takes time proportional to Q and n.
func (r *Ring) Replicas(id string, n int) int {
	if r.tokens[id] == 0 {
		return 0
	}
	n = min(n, len(r.tokens))
	found := 0
	for _, at := range r.list {
		for i := range n {
			if r.names[int(at)+i] == id {
				found++
				break
			}
		}
	}
	return found
}
