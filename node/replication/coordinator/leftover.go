package coordinator

// A round can leave two things in the records of the acceptors, and a background job removes both:
//
//   - An abandoned proposal, if its proposer has failed. The key's next round completes it. The job runs that
//     round if no client does, because the proposal blocks garbage collection.
//   - A released record, which has only a ballot, if a primary has missed the round. That primary may still
//     hold an older proposal, and the record must stay to overrule it. Once the primary is back, an empty
//     round that all primaries accept removes the records.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/storage/store"
)

const (
	leftoverInterval = time.Second
	// abandonedAge is the age at which the round of a proposal is taken to have ended.
	abandonedAge = 3 * time.Second
	// concurrentLeftovers rounds run at a time.
	concurrentLeftovers = 16
	// roundCost is the work of an empty round for the throttle, expressed in bytes: that of an object for each of
	// its ten or so messages.
	roundCost = 10 << 10
)

// CompleteRounds removes the Paxos state that rounds have left on this node. It runs until ctx ends.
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

// removeReleased deletes the records that finished writes have left. That takes an empty round in which all
// primaries vote. It stops after a while, so that abandoned proposals do not wait for a backlog.
//
// The rounds are throttled, because the records of a whole move or outage become removable at the same moment.
func (c *Coordinator) removeReleased(ctx context.Context) error {
	voter := c.settings.Voter
	deadline := calls.Now().Add(abandonedAge)
	for _, id := range voter.ReleasedTrees() {
		var after []byte
		// The first page is a single record, which shows whether all primaries vote.
		limit := 1
		for ctx.Err() == nil && calls.Now().Before(deadline) && !c.mustKeepReleased(id) {
			refs, next, err := voter.Released(id, after, limit)
			if err != nil {
				return err
			}
			completed := c.completeAll(ctx, refs)
			c.throttleRounds(ctx, len(refs), deadline)
			if !completed || next == nil {
				break
			}
			after = next
			limit = concurrentLeftovers
		}
	}
	return nil
}

// throttleRounds waits until the throttle has granted some rounds, or until the deadline.
func (c *Coordinator) throttleRounds(ctx context.Context, rounds int, deadline time.Time) {
	if rounds == 0 || c.settings.Throttle == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_ = c.settings.Throttle(ctx, rounds*roundCost) // the caller checks ctx and the deadline
}

// mustKeepReleased reports whether this node needs the released records of a partition and keyspace, and no
// round can remove them now.
func (c *Coordinator) mustKeepReleased(id store.TreeID) bool {
	v := c.settings.Members.View()
	ks, stored := v.StoredByID(id.Keyspace)
	if !stored {
		// Unless the keyspace is purged, this node's metadata may just be behind.
		return !slices.Contains(v.PurgedIDs(), id.Keyspace)
	}
	owners := v.Owners(id.Partition, ks)
	if !slices.Contains(owners, c.settings.Self) {
		return false
	}
	_, inUse := v.KeyspaceByID(id.Keyspace)
	moving := v.Quorums(id.Partition, ks) != nil
	return !inUse || moving || slices.ContainsFunc(owners, c.peers.Unreachable)
}

// completeAll asks for a round for each key, and reports whether all have succeeded.
func (c *Coordinator) completeAll(ctx context.Context, refs []store.Ref) bool {
	var failed atomic.Bool
	concurrent.ForEach(len(refs), concurrentLeftovers, func(i int) {
		if err := c.requestCompletion(ctx, refs[i]); err != nil {
			failed.Store(true)
			c.settings.Logger.Debug("failed to complete a round", "partition", refs[i].Partition, "err", err)
		}
	})
	return !failed.Load()
}

// requestCompletion asks the node with the key's queue for a round without a write. There it cannot compete
// with the rounds of clients. It does nothing while no majority is reachable.
func (c *Coordinator) requestCompletion(ctx context.Context, ref store.Ref) error {
	ks, inUse := c.settings.Members.View().KeyspaceByID(ref.Keyspace)
	if !inUse {
		return nil // the proposal stays in the trash with its keyspace
	}
	p, err := c.planner.Plan(0, ks.Name, ref.Key, Options{})
	if err != nil {
		return err
	}
	if !p.Voters().Majority(c.settings.Members.Reachable) {
		return nil
	}
	host := c.hosts.First(p.Primaries())
	// If this node is the one that was cut off, it is the other primaries that seem to have returned.
	hasJustReturned := c.settings.Silent != nil && slices.ContainsFunc(c.peers.Reachable(p.Primaries()), c.settings.Silent)
	if hasJustReturned {
		return hostIsChanging()
	}
	ctx, cancel := context.WithTimeout(ctx, c.settings.Limits.RequestTimeout)
	defer cancel()
	_, err = c.settings.Transport.Call(ctx, host, &wire.Complete{Target: p.Target})
	return err
}

// hostIsChanging postpones a round on a primary that has just returned. It would outbid the writes that are still in
// the queue of the next primary, and between distant nodes those have no time for a second round.
func hostIsChanging() error {
	return &problem.Error{Code: problem.NotReady, Detail: "another primary may still have writes of the key", Retryable: true}
}

// HandleComplete runs a round without a write in this node's queue.
func (c *Coordinator) HandleComplete(ctx context.Context, m *wire.Complete) (wire.Message, error) {
	generation, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer c.end(generation)
	p, err := c.planner.PlanForwarded(generation, m.Target, Options{})
	if err != nil {
		return nil, err
	}
	if !p.IsPrimary(c.settings.Self) {
		return nil, problems.NotPrimary()
	}
	// The sender cannot tell for how long this node has passed writes on to the next primary; see checkModule.
	hasJustStarted := c.settings.StartedWithin != nil && c.settings.StartedWithin(abandonedAge)
	if hasJustStarted {
		return nil, hostIsChanging()
	}
	if err := c.queues.CompleteRound(ctx, p); err != nil {
		return nil, problems.AsError(err)
	}
	return &wire.Ack{}, nil
}
