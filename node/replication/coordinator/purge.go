package coordinator

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/rounds"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
)

// maxPurges is the number of times that a purge erases a key that is being written.
const maxPurges = 4

// Purge deletes a key and erases its earlier values, by turning all its versions into expiry markers.
// Joins spread the markers, and each replica then drops the key's log and rewrites the files that had
// its values. With exact merges, a tombstone follows the markers, and writes with an earlier context are refused.
func (c *Coordinator) Purge(ctx context.Context, req ReadRequest) error {
	p, err := c.open(req.Keyspace, req.Key, req.Options)
	if err != nil {
		return err
	}
	defer c.end(p.Generation)
	if err := checkHistory(p.Keyspace); err != nil {
		return err
	}
	// The proposal of an undecided conditional write has the key's values, and could bring them back.
	// A round completes or cancels it. Only with all primaries does that remove every copy.
	if err := c.completeBeforePurge(ctx, p); err != nil && p.W >= min(p.Keyspace.N, len(p.Primaries())) {
		detail := "a purge needs all primaries of the key, unless r and w are lower: " + err.Error()
		return &problem.Error{Code: problem.QuorumUnmet, Detail: detail, Retryable: true}
	}
	// A concurrent write has the old value as its base, and keeps the log from being dropped. So erase the
	// key until a read finds no value and no base.
	var erasedOn []string
	for purges := 0; ; purges++ {
		// A purge can take seconds. A node that has become a primary meanwhile may have received the values.
		p, err = c.planner.PlanForwarded(p.Generation, p.Target, req.Options)
		if err != nil {
			return err
		}
		f, err := c.replicas.Read(ctx, &p.Plan, replicas.Query{})
		o := f.Object
		switch {
		case err != nil:
			return problems.AsError(err)
		case o.IsZero() || (slices.Equal(erasedOn, p.Primaries()) && isErased(o)):
			return nil
		case purges == maxPurges:
			return &problem.Error{Code: problem.Conflict, Detail: "the key is still being written; stop its writers and purge it again"}
		}
		if p.Policy.Conflict != config.PolicyLWW {
			o = o.Traced()
		}
		o = o.Erase(uint64(c.settings.Timestamp().UnixMilli()))
		m := replica.Written{Object: o}.Message(p.Target, p.Durability())
		if err := c.replicas.Replicate(ctx, &p.Plan, m, nil, c.peers.Deadline(ctx), nil).Wait(); err != nil {
			return problems.AsError(err)
		}
		erasedOn = p.Primaries()
		if err := c.deleteErased(ctx, p, req, o); err != nil {
			return err
		}
	}
}

// completeBeforePurge asks for a round without a write. It repeats one that has been outbid, or that a primary
// has refused for the moment.
func (c *Coordinator) completeBeforePurge(ctx context.Context, p plan.Request) error {
	deadline := c.peers.Deadline(ctx)
	backoffLimit := rounds.FirstBackoff
	for {
		err := c.requestCompletion(ctx, replica.Ref(p.View, p.Target, ""))
		mayRepeat := err != nil && slicesx.All(p.Primaries(), c.settings.Members.Reachable)
		if !mayRepeat || !c.proposer.BackOff(ctx, deadline, &backoffLimit) {
			return err
		}
	}
}

// deleteErased writes a tombstone over the markers of o. Markers are not siblings, so without it an earlier
// context would cover the whole key, and any replica would store its write unchecked.
func (c *Coordinator) deleteErased(ctx context.Context, p plan.Request, req ReadRequest, o causal.Object) error {
	if !c.settings.Merger.Exact(p.Policy) {
		// No write is refused for its context here. Under lww, a tombstone would also replace the marker
		// before a replica that is down has received it.
		return nil
	}
	_, err := c.Write(ctx, WriteRequest{
		Keyspace: req.Keyspace, Key: req.Key, Options: req.Options,
		Token: c.tokens.Encode(p, view.ExactToken(o, Response{}), o),
		Value: causal.Value{Deleted: true},
	})
	return err
}

// isErased reports whether o has only markers, and tombstones that store no base.
func isErased(o causal.Object) bool {
	return slicesx.All(slices.Concat(o.Versions, o.DecodePast().Past), func(v causal.Version) bool {
		return v.Expired || (v.Deleted && v.Change().Kind == causal.KindFromNothing)
	})
}
