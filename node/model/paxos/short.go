package paxos

// With three voters, the proposer and any other one are a majority. So a proposer that has its own promise can send
// an early proposal with its Prepare. A receiver whose promise would not change that proposal knows that its Accept
// would follow, and accepts at once. Any other receiver declines, and its reply is an ordinary promise.
//
//	the proposer learns that                 the early proposal is   and the round
//	---------------------------------------  ----------------------  -------------------------------------------
//	a majority has promised nothing new      confirmed               goes on with Accept, for those that lack it
//	all receivers have declined for certain  withdrawn               goes on with Prepare, under the same ballot
//	neither                                  undecided               is lost, like one whose Accept has failed
//
// The proposer must not accept its own proposal before that is confirmed: the record would outrank a write that the
// other two have chosen.

// AllowShortRound reports whether a proposer may send an early proposal.
func (v Voters) AllowShortRound() bool { return len(v) == 1 && len(v[0]) == 3 }

// Promise is what a node has for a key when it promises a ballot, as far as that concerns an early proposal.
type Promise struct {
	Record Record
	// HasNews means that the replica or the receipts have something that the proposal was made without.
	HasNews bool
	// IsBehind means that the node may have lost data, so that its promise counts only beside those of others.
	IsBehind bool
}

// Confirms reports whether the proposer would make the same proposal if it knew the promise.
func (p Promise) Confirms() bool { return !p.Record.Open() && !p.HasNews && !p.IsBehind }

// Outcome is an acceptor's answer to an early proposal.
type Outcome uint8

const (
	// Unsure means that the acceptor has not accepted this delivery, but may accept or have accepted another.
	Unsure Outcome = iota
	// Declined means that it has not accepted the early proposal, and never will.
	Declined
	Accepted
)

// Answer returns what an acceptor does with an early proposal. isFirst is the result of [Deliveries.Add], and promise is
// nil if the acceptor has not promised the ballot. hasAllVotes is false if its disk may have lost some.
func Answer(promise *Promise, isFirst, hasAllVotes bool) Outcome {
	switch {
	case !isFirst || !hasAllVotes:
		return Unsure
	case promise != nil && promise.Confirms():
		return Accepted
	}
	return Declined
}

// Deliveries recognizes the repetitions of early proposals, in bounded memory. An acceptor may accept or decline only
// the first delivery, because the proposer may get the reply to either, and a decline is final. It is not safe for
// concurrent use.
type Deliveries struct{ seen *Promises }

// NewDeliveries returns the memory of an acceptor that starts with this ceiling. The ceiling must reach a ballot before
// the acceptor accepts or declines it.
func NewDeliveries(ceiling uint64, capacity int) Deliveries {
	return Deliveries{NewPromises(ceiling, capacity)}
}

// Add records a delivery from the proposer with this hash, and reports whether it is certainly the first with its ballot.
// A proposer uses a ballot for one key only.
func (d Deliveries) Add(proposer, ballot uint64) (isFirst bool) {
	_, isFirst = d.seen.Prepare(proposer+ballot, ballot)
	return isFirst
}

// OnProposeEarly records the nodes that are sent an early proposal.
func (r *Round) OnProposeEarly(nodes []string) { r.receivers = nodes }

// OnConfirm records a promise that confirms the early proposal. A node that has accepted it has made such a promise.
func (r *Round) OnConfirm(node string) { r.confirmed = append(r.confirmed, node) }

// OnDecline records that a node has not accepted the early proposal, and never will.
func (r *Round) OnDecline(node string) { r.declined = append(r.declined, node) }

// Confirmed reports whether the early proposal is the proposal of this ballot, and so may be sent in Accept.
func (r *Round) Confirmed() bool { return r.voters.Majority(among(r.confirmed)) }

// Withdrawn reports whether the early proposal can never take effect, so that the ballot is free for another.
func (r *Round) Withdrawn() bool {
	return !r.Confirmed() && count(r.receivers, among(r.declined)) == len(r.receivers)
}
