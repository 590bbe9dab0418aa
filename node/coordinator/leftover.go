package coordinator

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/problem"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// A proposal whose proposer has failed is completed by the key's next round. A background job runs that
// round if no client does, because the proposal blocks garbage collection. The job also removes the
// records of rounds that a primary has missed, once it is back.

const (
	leftoverInterval = time.Second
	// abandonedAge is the age at which the round of a proposal is taken to have ended.
	abandonedAge = 3 * time.Second
	// leftoverPage records are read at a time, and concurrentLeftovers rounds run at a time.
	leftoverPage        = 256
	concurrentLeftovers = 16
)

// CompleteRounds replaces the records that rounds have left on this node. It runs until ctx ends.
func (c *Coordinator) CompleteRounds(ctx context.Context, j *jobs.Job) {
	for jobs.Pause(ctx, leftoverInterval) {
		j.Work(func() {
			refs, err := c.settings.Voter.Abandoned(abandonedAge)
			if err == nil {
				c.completeAll(ctx, refs)
				err = c.removeReleased(ctx)
			}
			if err != nil && ctx.Err() == nil {
				c.settings.Logger.Warn("failed to clean up votes", "err", err)
			}
		})
	}
}

// removeReleased runs rounds for records without a proposal. It stops after a while, so that abandoned
// proposals do not wait for a backlog.
func (c *Coordinator) removeReleased(ctx context.Context) error {
	deadline := timerNow().Add(abandonedAge)
	for _, id := range c.settings.Voter.ReleasedTrees() {
		var after []byte
		// The first page is a single record, which shows whether all primaries vote.
		for limit := 1; ctx.Err() == nil && timerNow().Before(deadline) && !c.keepsReleased(id); limit = leftoverPage {
			refs, next, err := c.settings.Voter.Released(id, after, limit)
			if err != nil {
				return err
			}
			after = next
			if !c.completeAll(ctx, refs) || next == nil {
				break
			}
		}
	}
	return nil
}

// keepsReleased reports whether this node needs the records of a tree, and no round can remove them now.
func (c *Coordinator) keepsReleased(id store.TreeID) bool {
	v := c.settings.Members.View()
	ks, stored := v.StoredByID(id.Keyspace)
	if !stored {
		return !slices.Contains(v.PurgedIDs(), id.Keyspace)
	}
	_, inUse := v.KeyspaceByID(id.Keyspace)
	owners := v.Owners(id.Partition, ks)
	return slices.Contains(owners, c.settings.Self) &&
		(!inUse || v.Quorums(id.Partition, ks) != nil || slices.ContainsFunc(owners, c.unreachable))
}

// completeAll asks for a round for each key, and reports whether all have succeeded.
func (c *Coordinator) completeAll(ctx context.Context, refs []store.Ref) bool {
	var failed atomic.Bool
	forEachLimit(len(refs), concurrentLeftovers, func(i int) {
		if err := c.requestCompletion(ctx, refs[i]); err != nil {
			failed.Store(true)
			c.settings.Logger.Debug("failed to complete a round", "partition", refs[i].Partition, "err", err)
		}
	})
	return !failed.Load()
}

// requestCompletion leaves the round to the node with the key's queue, where it cannot compete with
// the rounds of clients.
func (c *Coordinator) requestCompletion(ctx context.Context, ref store.Ref) error {
	ks, inUse := c.settings.Members.View().KeyspaceByID(ref.Keyspace)
	if !inUse {
		return nil // the proposal stays in the trash with its keyspace
	}
	p, err := c.plan(0, ks.Name, ref.Key, Options{})
	if err != nil || !p.voters().Majority(c.settings.Members.Reachable) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.settings.Limits.RequestTimeout)
	defer cancel()
	host := append(c.queueHosts(p.primaries()), c.settings.Self)[0]
	_, err = c.settings.Transport.Call(ctx, host, &wire.Complete{Target: p.target})
	return err
}

// HandleComplete runs a round without a write in this node's queue.
func (c *Coordinator) HandleComplete(ctx context.Context, m *wire.Complete) (wire.Message, error) {
	generation, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer c.end(generation)
	p, err := c.planForwarded(generation, m.Target, Options{})
	if err != nil {
		return nil, err
	}
	if !p.isPrimary(c.settings.Self) {
		return nil, notPrimary()
	}
	p.voted = true
	if _, err := c.enqueue(ctx, p, "", &queued{leftover: true}); err != nil {
		return nil, AsError(err)
	}
	return &wire.Ack{}, nil
}

// completeRound completes a key's proposal if there is one, and otherwise removes its records.
func (c *Coordinator) completeRound(ctx context.Context, p plan) error {
	r := c.beginRound(ctx, p, c.settings.Limits.RequestTimeout)
	defer r.end()
	releasing, _ := c.proposer.releasing.Load(p.queueID(""))
	if err := r.promise(wire.Prepare{}); err != nil {
		return err
	}
	r.promises.awaitRest(c.hedgeDelay(p.primaries()...))
	proposal, found := r.state.Unfinished()
	if !found && !r.state.MayRefuse() { // a round without all primaries would leave records again
		return &problem.Error{Code: problem.NotReady, Detail: "a primary of the key does not vote", Retryable: true}
	}
	// The request may be for a record that a round in progress was about to remove. The record of another
	// round would cause the next such request, without end if round trips are long.
	needed := found
	for _, v := range r.promises.votes {
		needed = needed || (v.Accepted != 0 && releasing != v.Accepted)
	}
	if !needed {
		return nil
	}
	_, err := r.decide(proposal)
	if err == nil && found {
		c.proposer.stats.completed.Add(1)
	}
	return err
}
