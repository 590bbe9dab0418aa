package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/internal/model/concurrent"
	"dynamo/node/peer"
	"dynamo/node/replica"
	"dynamo/node/ring"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Conditional writes rely on promises, records and receipts, which the hash trees do not cover. A node
// copies them from the other owners at the start of a sweep, in three cases:
//
//   - During a move, before the old ring may be retired.
//   - After the loss of its disk, and after every start at which it cannot prove that the disk is not a
//     snapshot (see replica/votestamp.go). It votes on a key once it has copied from all other owners.
//   - After any other unclean shutdown, which may have damaged the end of the journal. As for reads, it
//     waits only for the members that it can reach. Receipts are left out.
//
// First, all sources finish the rounds that they run, which may have counted a vote that is lost. Objects
// come last: a record without a proposal stands for an object that was stored before.

// Votes is this node's acceptor. [replica.Voter] implements it.
type Votes interface {
	BeginCopy(view *cluster.View, wanted func(store.TreeID) bool) (*replica.VoteCopy, error)
	Unproven() bool
	MarkComplete()
	Stamp(ctx context.Context) error
}

// voteState is owned by the anti-entropy goroutine, except for started, which never changes, and restored.
type voteState struct {
	started time.Time
	// moved names the rings for whose move this node has copied the votes.
	moved string
	// stamped is the state for which stampVotes has last made a stamp.
	stamped stampedState
	// last is the latest copy for a recovery or a refill, or nil.
	last     *voteCopy
	restored atomic.Pointer[restoredVotes]
}

// stampedState is what a stamp says about a node besides its votes.
type stampedState struct {
	cluster, rings string
	unproven       bool
}

// voteCopy is a finished copy of votes.
type voteCopy struct {
	rings string
	// refill means that the copy was made for a disk that is lost, or may be a snapshot.
	refill bool
	// sources are the members that have sent their votes, and fetched those of them whose objects this
	// node has fetched since.
	sources, fetched []string
}

// restoredVotes has the groups of members from which a refill has copied both votes and objects. The other
// owners of a tree must be in one group, because the rounds of all must end before any is copied.
type restoredVotes struct {
	rings  string
	groups [][]string
}

func (s *voteState) covers(v *cluster.View, members []string) bool {
	restored := s.restored.Load()
	return len(members) == 0 || (restored != nil && restored.rings == v.Rings() &&
		slices.ContainsFunc(restored.groups, func(group []string) bool { return containsAll(group, members) }))
}

func containsAll(set, ids []string) bool {
	return slicesx.All(ids, func(id string) bool { return slices.Contains(set, id) })
}

// LostVotes reports whether this node may have lost votes or objects, and has not restored all of them.
func (r *Repairer) LostVotes() bool {
	p := r.refill.progress.Load()
	return r.opts.Votes != nil && (r.Refilling() || (p.Active && p.VotesLost) || r.opts.Votes.Unproven())
}

// MissingVoteSources lists the members from which this node must copy before it votes on the keys that it
// shares with them, because its disk is new or may be a snapshot.
func (r *Repairer) MissingVoteSources() []string {
	if !r.LostVotes() {
		return nil
	}
	v := r.opts.View()
	return slices.DeleteFunc(r.otherOwners(v), func(id string) bool { return r.votes.covers(v, []string{id}) })
}

// VoteBlockers lists the MissingVoteSources that seem to be down. For a new disk, RefillBlockers does.
func (r *Repairer) VoteBlockers() []string {
	if r.justStarted() || r.Refilling() {
		return nil
	}
	return slices.DeleteFunc(r.MissingVoteSources(), r.opts.Members.Responding)
}

// justStarted reports whether members may not have answered this process yet although they are up.
func (r *Repairer) justStarted() bool {
	return r.opts.Now().Sub(r.votes.started).Abs() < unreachableTimeout
}

// CopyingVotes reports whether some of the MissingVoteSources are responding.
func (r *Repairer) CopyingVotes() bool {
	return slices.ContainsFunc(r.MissingVoteSources(), r.opts.Members.Responding)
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
	return ok && r.votes.covers(v, sourcesAmong(v, r.opts.Self, v.Owners(id.Partition, ks)))
}

// lacksVotes reports whether a refill has yet to restore votes for some partition.
func (r *Repairer) lacksVotes(v *cluster.View) bool {
	return r.LostVotes() && !r.votes.covers(v, r.otherOwners(v))
}

func (r *Repairer) otherOwners(v *cluster.View) []string {
	return slices.DeleteFunc(cluster.IDs(v.Members), func(id string) bool { return id == r.opts.Self || !v.Placed(id) })
}

func (r *Repairer) otherHolders(v *cluster.View) []string {
	return slices.DeleteFunc(cluster.IDs(v.Holders()), func(id string) bool { return id == r.opts.Self })
}

// stampVotes ends a sweep. It lets the next process prove that the disk has all votes, even if this one
// never votes, and reports whether it has done so. During a move, a snapshot from before the sweep may
// lack the objects of a new partition.
func (r *Repairer) stampVotes(v *cluster.View) (ok bool) {
	votes := r.opts.Votes
	if votes == nil {
		return true
	}
	if votes.Unproven() && !r.lacksVotes(v) {
		votes.MarkComplete()
		r.opts.Logger.Info("copied the votes of all other owners")
	}
	state := stampedState{v.ClusterID(), v.Rings(), votes.Unproven()}
	if state == r.votes.stamped && !v.Moving() {
		return true
	}
	if err := votes.Stamp(r.ctx); err != nil {
		r.opts.Logger.Debug("failed to stamp the votes", "err", err)
		return false
	}
	r.votes.stamped = state
	return true
}

// recoverVotes copies votes from peers if a recovery or a refill needs them. It returns the peers that
// the recovery need not wait for any more.
func (r *Repairer) recoverVotes(v *cluster.View, peers []string) (done []string) {
	refill := r.LostVotes()
	if r.opts.Votes == nil || (!refill && !r.recovery.active.Load()) {
		return peers
	}
	last := r.votes.last
	if last != nil && last.rings == v.Rings() && (last.refill || !refill) && containsAll(last.sources, peers) {
		return last.sources
	}
	r.votes.last = nil
	replies := r.voteBarrier(peers)
	var sources, trusted []string
	for _, id := range peers {
		// The rings of a member that has never voted do not matter.
		if reply := replies[id]; reply != nil && (!reply.Active || reply.Rings == v.Rings()) {
			sources = append(sources, id)
			if refill || !reply.Lost { // the records of a restored snapshot may have been overruled
				trusted = append(trusted, id)
			}
		}
	}
	if last != nil && last.rings == v.Rings() && last.refill == refill && containsAll(last.sources, sources) {
		r.votes.last = last // the members that it lacks have failed again
		return last.sources
	}
	c, err := r.opts.Votes.BeginCopy(v, func(id store.TreeID) bool { return !r.MayVote(id) })
	if err == nil {
		err = r.copyVotes(v, c, trusted, replies)
	}
	if err == nil && refill {
		err = r.copyReceipts(c, sources, replies)
	}
	if err == nil {
		err = c.DropUnshared(trusted)
	}
	if err = r.finishVotes(c, err); err != nil {
		return nil
	}
	r.votes.last = &voteCopy{rings: v.Rings(), refill: refill, sources: sources}
	return sources
}

// restoreVotes records the members whose objects a sweep has fetched after recoverVotes.
func (r *Repairer) restoreVotes(fetched []string) {
	c := r.votes.last
	if c == nil || !c.refill {
		return
	}
	before := len(c.fetched)
	for _, id := range fetched {
		if slices.Contains(c.sources, id) && !slices.Contains(c.fetched, id) {
			c.fetched = append(c.fetched, id)
		}
	}
	if len(c.fetched) == before {
		return
	}
	next := &restoredVotes{rings: c.rings, groups: [][]string{slices.Clone(c.fetched)}}
	if old := r.votes.restored.Load(); old != nil && old.rings == c.rings {
		for _, group := range old.groups {
			if !containsAll(c.fetched, group) {
				next.groups = append(next.groups, group)
			}
		}
	}
	r.votes.restored.Store(next)
}

// moveVotes copies the votes of moving partitions from all other members, and reports whether that is
// done. Owners that stay copy too: without the owner that leaves, they may form a majority with a new one.
func (r *Repairer) moveVotes(v *cluster.View) (done bool) {
	if r.opts.Votes == nil || !v.Moving() || r.votes.moved == v.Rings() {
		return true
	}
	peers := r.otherHolders(v)
	if slices.ContainsFunc(peers, func(id string) bool { return !r.opts.Members.Reachable(id) }) {
		return false
	}
	replies, final := r.voteBarrier(append(peers, r.opts.Self)), true
	for _, id := range append(peers, r.opts.Self) {
		switch reply := replies[id]; {
		case reply == nil, reply.Active && (reply.Recovering || reply.Lost):
			return false
		case reply.Rings == v.Rings():
		case reply.Active:
			return false
		default:
			final = false // it has never voted, but might still do so under its rings
		}
	}
	c, err := r.opts.Votes.BeginCopy(v, func(id store.TreeID) bool {
		ks, ok := v.StoredByID(id.Keyspace)
		return ok && v.Quorums(id.Partition, ks) != nil
	})
	if err == nil {
		err = r.copyVotes(v, c, peers, replies)
	}
	if err == nil {
		err = r.copyReceipts(c, peers, replies)
	}
	if r.finishVotes(c, err) != nil {
		return false
	}
	if final {
		r.votes.moved = v.Rings()
	}
	return true
}

// voteBarrier waits until the nodes have finished their rounds, and returns the replies of those that
// have answered. A release without votes counts as a node that has never voted.
func (r *Repairer) voteBarrier(nodes []string) map[string]*wire.VoteBarrierReply {
	ctx, cancel := context.WithTimeout(r.ctx, 2*r.opts.CallTimeout)
	defer cancel()
	replies := make(map[string]*wire.VoteBarrierReply)
	for _, res := range peer.Broadcast[*wire.VoteBarrierReply](ctx, r.opts.Transport, nodes, &wire.VoteBarrier{}) {
		switch {
		case res.Err == nil:
			replies[res.Node] = res.Reply
		case peer.Unsupported(res.Err):
			replies[res.Node] = &wire.VoteBarrierReply{}
		}
	}
	return replies
}

// copyVotes fetches the promises and records of the sources.
func (r *Repairer) copyVotes(v *cluster.View, c *replica.VoteCopy, sources []string, replies map[string]*wire.VoteBarrierReply) error {
	for _, id := range sources {
		add := c.Add
		if replies[id].Lost {
			add = c.AddDoubtful
		}
		m := &wire.VotesGet{Rings: v.Rings()}
		for more := replies[id].Active; more; {
			page, err := call[*wire.VotesReply](r, id, m)
			if err == nil {
				err = add(r.ctx, page)
			}
			if err != nil {
				return fmt.Errorf("node %s: %w", id, err)
			}
			m, more = &wire.VotesGet{Rings: v.Rings(), After: page.Last}, page.More
		}
	}
	return nil
}

// copyReceipts fetches the receipts of the sources. Like objects, they must be read after the records.
func (r *Repairer) copyReceipts(c *replica.VoteCopy, sources []string, replies map[string]*wire.VoteBarrierReply) error {
	for _, id := range sources {
		if !replies[id].Active {
			continue
		}
		err := concurrent.TryEach(c.Partitions(id), concurrentTrees, func(p ring.Partition) error {
			for m := (&wire.ReceiptsGet{Partition: p}); ; {
				page, err := call[*wire.ReceiptsPage](r, id, m)
				if err != nil {
					return err
				}
				if err := cmp.Or(c.AddReceipts(p, page), r.throttle.Wait(r.ctx, len(page.Entries)*replica.ReceiptBytes)); err != nil || len(page.Next) == 0 {
					return err
				}
				m = &wire.ReceiptsGet{Partition: p, After: page.Next}
			}
		})
		if err != nil {
			return fmt.Errorf("node %s: %w", id, err)
		}
	}
	return nil
}

// finishVotes syncs a copy unless it has failed with err, and logs the failure.
func (r *Repairer) finishVotes(c *replica.VoteCopy, err error) error {
	if err == nil {
		err = c.Finish(r.ctx)
	}
	if err != nil && r.ctx.Err() == nil {
		r.opts.Logger.Debug("failed to copy votes", "err", err)
	}
	return err
}
