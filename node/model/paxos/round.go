package paxos

import "slices"

// Voters are the primaries of a key. While its partition moves, there is a set for each active ring.
type Voters [][]string

// Majority reports whether the nodes that match are a majority of every set.
func (v Voters) Majority(match func(node string) bool) bool {
	for _, set := range v {
		if count(set, match) <= len(set)/2 {
			return false
		}
	}
	return true
}

// All reports whether every voter matches.
func (v Voters) All(match func(node string) bool) bool {
	return !slices.ContainsFunc(v, func(set []string) bool { return count(set, match) < len(set) })
}

func count(nodes []string, match func(string) bool) (n int) {
	for _, node := range nodes {
		if match(node) {
			n++
		}
	}
	return n
}

// Round is a proposer's knowledge of one ballot. Replies may be repeated and come in any order. It is
// not safe for concurrent use.
type Round struct {
	Ballot uint64
	voters Voters
	// promised, accepted and stored list the nodes that have confirmed each step.
	promised, accepted, stored []string
	// highest is the record with the highest ballot among the promises, and open means that any of them
	// had a proposal.
	highest Record
	open    bool
	// These list the nodes of an early proposal; see short.go.
	receivers, confirmed, declined []string
}

// NewRound returns a round without replies.
func NewRound(voters Voters, ballot uint64) *Round { return &Round{Ballot: ballot, voters: voters} }

// OnPromise records a promise, which came with the node's record.
func (r *Round) OnPromise(node string, record Record) {
	r.promised = append(r.promised, node)
	r.open = r.open || record.Open()
	if record.Ballot > r.highest.Ballot || (record.Ballot == r.highest.Ballot && !record.Open()) {
		r.highest = record
	}
}

// OnAccept records that a node has synced the proposal as its record.
func (r *Round) OnAccept(node string) { r.accepted = append(r.accepted, node) }

// OnStore records that a node has synced the proposal in its replica.
func (r *Round) OnStore(node string) { r.stored = append(r.stored, node) }

// Prepared reports whether a majority has promised the ballot.
func (r *Round) Prepared() bool { return r.voters.Majority(among(r.promised)) }

// Unfinished reports whether an earlier round may be unfinished. This round must then propose the
// result, which may be empty, instead of a new write.
//
// It does not suffice that the highest record is released. A node whose record has a proposal may
// have replied before it stored it, and the other nodes of this majority need not have stored it at all.
func (r *Round) Unfinished() (proposal []byte, found bool) { return r.highest.Proposal, r.open }

// MayRefuse reports whether the promises alone rule out that a proposal with a lower ballot ever takes
// effect. If not, a majority must accept a proposal, possibly an empty one, before a client is told that
// its condition has failed. The client may be repeating a write that is undecided.
func (r *Round) MayRefuse() bool { return r.voters.All(among(r.promised)) && !r.open }

// Chosen reports whether a majority has accepted the proposal. Only then may a replica store it.
func (r *Round) Chosen() bool { return r.voters.Majority(among(r.accepted)) }

// Durable reports whether the proposal may be acknowledged and released. Only nodes that have also
// accepted it count: any other may have promised a higher ballot, and replied to it, before storing.
func (r *Round) Durable() bool {
	return r.voters.Majority(func(node string) bool {
		return slices.Contains(r.stored, node) && slices.Contains(r.accepted, node)
	})
}

// Unanimous reports whether no node has a record with a lower ballot, so that the records of this round
// need not stay to overrule it. During a move, a copy of such a record may still be on its way.
func (r *Round) Unanimous() bool { return len(r.voters) == 1 && r.voters.All(among(r.accepted)) }

func among(nodes []string) func(string) bool {
	return func(node string) bool { return slices.Contains(nodes, node) }
}
