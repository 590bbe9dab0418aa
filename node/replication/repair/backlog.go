package repair

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/model/backlog"
	"dynamo/node/storage/store"
)

// Backlog returns the objects and votes that this node lacks. It is cheap while that is nothing.
func (r *Repairer) Backlog() backlog.Backlog {
	if !r.hasBacklog() {
		return nil
	}
	// Read in the order in which a refill and its recovery begin, so that no state between the two shows.
	startsOver := r.refill.pending()
	recovering := r.recovery.active.Load()
	progress := r.refill.progress.Load()
	v := r.opts.View()
	var b backlog.Backlog
	if startsOver || recovering {
		behind, comparedVotes := r.otherHolders(v), false
		if !startsOver {
			behind, comparedVotes = r.recovery.progress(behind)
		}
		b = append(b, backlog.Item{Kind: backlog.Objects, Cause: backlog.Restart, From: behind})
		if !comparedVotes && r.opts.Votes != nil {
			b = append(b, backlog.Item{Kind: backlog.Votes, Cause: backlog.Restart})
		}
	}
	if !progress.Active {
		return b
	}

	cause, owners := r.refillCause(v, progress), r.otherOwners(v)
	isUnreported := progress.Damaged && !progress.LossReported
	b = append(b, backlog.Item{Kind: backlog.Objects, Cause: cause, From: slicesx.Filter(owners, progress.lacks), Unreported: isUnreported})
	if cause == backlog.FirstDisk || r.opts.Votes == nil {
		return b
	}
	votes := backlog.Item{Kind: backlog.Votes, Cause: cause}
	if !startsOver {
		votes.Copies = r.votes.copies(v)
	}
	copied := slices.Concat(votes.Copies...)
	votes.From = slicesx.Without(owners, func(id string) bool { return slices.Contains(copied, id) })
	return append(b, votes)
}

// hasBacklog reports whether Backlog would return any item.
func (r *Repairer) hasBacklog() bool {
	return r.refill.pending() || r.recovery.active.Load() || r.refill.progress.Load().Active
}

// refillCause returns the reason for a refill that is active.
func (r *Repairer) refillCause(v *cluster.View, p *refillProgress) backlog.Cause {
	switch {
	case p.Damaged:
		return backlog.Damage
	case v.ChangedDisk(r.opts.Self):
		return backlog.NewDisk
	case v.OwnerOf(r.opts.Disk()) == "":
		return backlog.Unverified
	case p.VotesLost:
		return backlog.Unpurge
	}
	return backlog.FirstDisk
}

// MayVote reports whether this node may vote on the conditional writes of a tree.
func (r *Repairer) MayVote(id store.TreeID) bool {
	b := r.Backlog()
	if !b.LostVotes() {
		return true
	}
	v := r.opts.View()
	ks, ok := v.StoredByID(id.Keyspace)
	return ok && b.MayVote(sourcesAmong(v, r.opts.Self, v.Owners(id.Partition, ks)))
}
