package repair

import (
	"context"
	"errors"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// Conditional writes rely on promises, Paxos records and receipts, which the hash trees do not cover. This
// file decides when a node must copy them from the other owners. votecopy.go does the copying, and package
// backlog says whether the node votes meanwhile. There are three cases:
//
//   - The node has lost its disk, or a peer knows that the disk is outdated. It waits for all other owners,
//     however long they are down.
//   - The node has had an unclean shutdown. It keeps voting, and copies from the members that are running. It
//     copies receipts only for the keys that have changed since it started.
//   - A partition moves. Its owners copy before the old ring may be retired, and keep voting meanwhile.
//
// Invariant: a node that has lost votes does not vote on a key until it has copied from all other owners of
// that key.
//
// Example: n1 and n2 accept a write while n3 is cut off. Then n1 loses its disk, and n2 goes down. If n1
// voted now, n1 and n3 would be a majority that knows nothing of the write, and a second client could win
// the same condition. So MayVote is false on n1 until n2 has returned, and n1 has copied from both.

// Votes is this node's acceptor. [replica.Voter] implements it.
type Votes interface {
	BeginCopy(view *cluster.View, wanted func(store.TreeID) bool) (*replica.VoteCopy, error)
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
//
// A node that has only restarted does not vote on the keys of its proposals until a copy has finished. So it
// does not wait for a peer that fails meanwhile: interrupted tells the caller to start over without that peer.
func (r *Repairer) recoverVotes(v *cluster.View, peers []string) (done []string, interrupted bool) {
	lost := r.Backlog().LostVotes()
	needsCopy := lost || r.recovery.active.Load()
	if r.opts.Votes == nil || !needsCopy {
		return peers, false
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	delaysVotes := !lost && r.Backlog().DoubtsProposals()
	if delaysVotes {
		stop := r.recovery.onSilence(peers, cancel)
		defer stop()
	}
	// After a loss, the trees on which this node votes again must be left out; see replica.Voter.BeginCopy.
	wanted := func(id store.TreeID) bool { return !lost || !r.MayVote(id) }
	done, err := r.votes.copyForRecovery(ctx, v, peers, lost, wanted)
	if err != nil {
		peerHasFailed := ctx.Err() != nil || errors.Is(err, peer.ErrUnreachable)
		return nil, delaysVotes && peerHasFailed
	}
	r.recovery.noteComparedVotes()
	return done, false
}

// recoverReceipts runs after a sweep has exchanged all objects with a peer, and reports whether it has succeeded.
// A restored snapshot lacks the receipts of its missing writes. Those writes have changed their keys by now, so
// the receipts of all other keys are complete.
func (r *Repairer) recoverReceipts(v *cluster.View, from string) (ok bool) {
	if r.opts.Votes == nil || r.startRoots == nil || !r.recovery.awaits(from) || r.Backlog().LostVotes() {
		return true // after a loss, recoverVotes has copied all receipts
	}
	return r.votes.copyMissedReceipts(v, from, r.sharedTrees(v, from), func(id store.TreeID) bool {
		root, sound := r.opts.Trees.TreeRoot(id)
		return !sound || root != r.startRoots[id]
	})
}

// moveVotes runs after a sweep has exchanged all objects. It copies the votes of moving partitions.
func (r *Repairer) moveVotes(v *cluster.View) error {
	if r.opts.Votes == nil || !v.Moving() {
		return nil
	}
	return r.votes.copyForMove(v, r.otherHolders(v))
}
