package repair

import (
	"context"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// markInterval is the minimum time between two marks of this node's votes; see replica/votemark.go. A
// restored snapshot goes unnoticed if all votes that it lacks are from the node's last interval.
const markInterval = time.Second

// runMarks raises this node's mark after it has voted, and sends it to all other members.
func (r *Repairer) runMarks(j *jobs.Job) {
	var unsent []string
	mark, err := r.opts.Votes.Mark()
	if mark > 0 {
		unsent = r.otherHolders(r.opts.View()) // the previous run may not have reached them
	}
	for due := err != nil; ; {
		if len(unsent) == 0 && !due {
			select {
			case <-r.opts.Votes.Accepted():
				due = true
			case <-r.ctx.Done():
				return
			}
		}
		j.Work(func() {
			if due {
				next, err := r.opts.Votes.RaiseMark(0)
				if due = err != nil; due {
					r.opts.Logger.Debug("failed to raise the mark of the votes", "err", err)
					return
				}
				mark, unsent = next, r.otherHolders(r.opts.View())
			}
			unsent = r.sendMark(unsent, mark)
		})
		if !jobs.Pause(r.ctx, markInterval) {
			return
		}
		select {
		case <-r.opts.Votes.Accepted():
			due = true
		default:
		}
	}
}

// sendMark sends a mark to the reachable ones of some nodes, and returns the members that still lack it.
func (r *Repairer) sendMark(nodes []string, mark uint64) []string {
	ctx, cancel := context.WithTimeout(r.ctx, r.opts.CallTimeout)
	defer cancel()
	reachable := slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return !r.opts.Members.Reachable(id) })
	results := peer.Broadcast[*wire.Ack](ctx, r.opts.Transport, reachable, &wire.VoteMark{Mark: mark})
	return slices.DeleteFunc(nodes, func(id string) bool {
		_, member := r.opts.View().Member(id)
		return !member || slices.ContainsFunc(results, func(res peer.Result[*wire.Ack]) bool { return res.Node == id && res.Err == nil })
	})
}

func (r *Repairer) otherHolders(v *cluster.View) []string {
	return slices.DeleteFunc(cluster.IDs(v.Holders()), func(id string) bool { return id == r.opts.Self })
}

// checkMark compares this disk's mark with those that other nodes know. If it is behind, the node
// restarts its recovery as a refill of votes. checkMark reports whether the present one may continue.
func (r *Repairer) checkMark(replies map[string]*wire.VoteBarrierReply) (ok bool) {
	var known uint64
	for _, reply := range replies {
		known = max(known, reply.Mark)
	}
	if own, err := r.opts.Votes.Mark(); err != nil || known <= own {
		return err == nil
	}
	if ok = r.LostVotes(); !ok {
		r.opts.Logger.Warn("the data directory lacks votes of this node; it will vote again after copying from the other owners")
		r.RecoverVotes()
	}
	_, err := r.opts.Votes.RaiseMark(known) // only now, because the refill survives a crash
	return ok && err == nil
}
