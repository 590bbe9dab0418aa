package coordinator

import (
	"context"
	"errors"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/view"
)

// Checkpoint stores the merged value of a key if the siblings in this node's copy need the version
// log. It then reports whether a read of that copy shows unmerged siblings, and whether it leaves out
// deferred ones. A failure is only logged: the next read or repair pass tries again.
func (c *Coordinator) Checkpoint(ctx context.Context, keyspace string, key []byte) (unmerged, deferred bool) {
	p, err := c.planner.Plan(0, keyspace, key, Options{})
	if err != nil {
		return false, false // the keyspace was dropped
	}
	o, err := c.settings.Local.Read(p.Target, false)
	if err != nil {
		c.settings.Logger.Debug("failed to store a checkpoint", "keyspace", keyspace, "err", err)
		return false, false
	}
	o = c.viewer.AwaitCheckpoint(ctx, p, o)
	ctx, cancel := context.WithTimeout(ctx, view.CheckpointTimeout)
	defer cancel()
	resp, _, err := c.viewer.Show(ctx, conflict.PathConflicts, p, o, false)
	unmerged = len(resp.Siblings) > 0 && !resp.MergeInterrupted()
	deferred = !resp.Deferred.Empty() || errors.Is(err, problems.ErrHistoryUnreachable)
	return unmerged, deferred
}

// HandleCheckpoint runs a request for a checkpoint in this node's queue.
func (c *Coordinator) HandleCheckpoint(ctx context.Context, m *wire.Checkpoint) (wire.Message, error) {
	generation, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer c.end(generation)
	// No client depends on the checkpoint being durable, so it needs no quorum.
	p, err := c.planner.PlanForwarded(generation, m.Target, Options{R: 1, W: 1})
	if err != nil {
		return nil, err
	}
	out, err := c.queues.Checkpoint(ctx, p, m.Heads)
	if err != nil {
		return nil, problems.AsError(err)
	}
	return out.Reply(), nil
}
