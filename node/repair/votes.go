package repair

import (
	"context"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/replica"
	"dynamo/node/store"
)

// Conditional writes rely on promises, Paxos records and receipts, which the hash trees do not cover. This
// file decides when a node must copy them from the other owners, and whether it may vote meanwhile.
// votecopy.go does the copying. There are three cases:
//
//   - The node has lost its disk, or cannot prove at startup that the disk is not a snapshot (see
//     replica/votestamp.go). It waits for all other owners, however long they are down.
//   - The node has had any other unclean shutdown, which may have damaged the end of its journal. As for
//     reads, it waits only for the members that it can reach. It copies no receipts.
//   - A partition moves. Its owners copy before the old ring may be retired, and keep voting meanwhile.
//
// Invariant: a node whose disk may lack a confirmed vote does not vote on a key until it has copied from all
// other owners of that key.
//
// Example: n1 and n2 accept a write while n3 is cut off. Then n1 loses its disk, and n2 goes down. If n1
// voted now, n1 and n3 would be a majority that knows nothing of the write, and a second client could win
// the same condition. So MayVote is false on n1 until n2 has returned, and n1 has copied from both.

// Votes is this node's acceptor. [replica.Voter] implements it.
type Votes interface {
	BeginCopy(view *cluster.View, wanted func(store.TreeID) bool) (*replica.VoteCopy, error)
	Unproven() bool
	MarkComplete()
	Stamp(ctx context.Context) error
}

// MayVote reports whether this node may vote on the conditional writes of a tree.
func (r *Repairer) MayVote(id store.TreeID) bool {
	if r.Recovering() {
		return false
	}
	if !r.LostVotes() {
		return true
	}
	v := r.opts.View()
	ks, ok := v.StoredByID(id.Keyspace)
	return ok && r.votes.hasCopiedFrom(v, sourcesAmong(v, r.opts.Self, v.Owners(id.Partition, ks)))
}

// LostVotes reports whether this node may have lost votes or objects, and has not restored all of them.
func (r *Repairer) LostVotes() bool {
	if r.opts.Votes == nil {
		return false
	}
	p := r.refill.progress.Load()
	lostWrites := p.Active && p.VotesLost // see RecoverVotes
	return r.Refilling() || lostWrites || r.opts.Votes.Unproven()
}

// MissingVoteSources lists the members from which this node must copy before it votes on the keys that it
// shares with them, because its disk is new or may be a snapshot.
func (r *Repairer) MissingVoteSources() []string {
	if !r.LostVotes() {
		return nil
	}
	v := r.opts.View()
	return slices.DeleteFunc(r.otherOwners(v), func(id string) bool { return r.votes.hasCopiedFrom(v, []string{id}) })
}

// ReceiptSources lists the owners from which this node has yet to copy receipts. They are copied together
// with the votes.
func (r *Repairer) ReceiptSources() []string {
	return r.MissingVoteSources()
}

// VoteBlockers lists the MissingVoteSources that seem to be down. It is empty while a new disk is being
// filled, because RefillBlockers lists the same members then.
func (r *Repairer) VoteBlockers() []string {
	if r.justStarted() || r.Refilling() {
		return nil
	}
	return slices.DeleteFunc(r.MissingVoteSources(), r.opts.Members.Responding)
}

// justStarted reports whether members may not have answered this process yet although they are up.
func (r *Repairer) justStarted() bool {
	return r.opts.Now().Sub(r.started).Abs() < unreachableTimeout
}

// CopyingVotes reports whether some of the MissingVoteSources are responding.
func (r *Repairer) CopyingVotes() bool {
	return slices.ContainsFunc(r.MissingVoteSources(), r.opts.Members.Responding)
}

// lacksVotes reports whether this node has lost votes, and has yet to copy from some other owner.
func (r *Repairer) lacksVotes(v *cluster.View) bool {
	return r.LostVotes() && !r.votes.hasCopiedFrom(v, r.otherOwners(v))
}

// otherOwners returns the other members that own partitions.
func (r *Repairer) otherOwners(v *cluster.View) []string {
	return slices.DeleteFunc(cluster.IDs(v.Members), func(id string) bool { return id == r.opts.Self || !v.Placed(id) })
}

// otherHolders returns the other members that may store data, even if only hints.
func (r *Repairer) otherHolders(v *cluster.View) []string {
	return slices.DeleteFunc(cluster.IDs(v.Holders()), func(id string) bool { return id == r.opts.Self })
}

// recoverVotes runs at the start of a sweep. It copies votes from the reachable peers if this node may have
// lost some, and returns the peers whose votes it no longer needs.
func (r *Repairer) recoverVotes(v *cluster.View, peers []string) (done []string) {
	lost := r.LostVotes()
	needsCopy := lost || r.recovery.active.Load()
	if r.opts.Votes == nil || !needsCopy {
		return peers
	}
	// The trees on which this node votes again must be left out; see replica.Voter.BeginCopy.
	wanted := func(id store.TreeID) bool { return !r.MayVote(id) }
	return r.votes.copyForRecovery(v, peers, lost, wanted)
}

// moveVotes runs after a sweep has exchanged all objects. It copies the votes of moving partitions, and
// reports whether that is done or unnecessary.
func (r *Repairer) moveVotes(v *cluster.View) (done bool) {
	if r.opts.Votes == nil || !v.Moving() {
		return true
	}
	return r.votes.copyForMove(v, r.otherHolders(v))
}

// stampVotes runs after each sweep. It lets the next process prove that the disk has all votes, even if this
// one never votes. It returns false if that has failed.
func (r *Repairer) stampVotes(v *cluster.View) (ok bool) {
	votes := r.opts.Votes
	if votes == nil {
		return true
	}
	if votes.Unproven() && !r.lacksVotes(v) {
		votes.MarkComplete()
		r.opts.Logger.Info("copied the votes of all other owners")
	}
	return r.votes.stamp(v)
}
