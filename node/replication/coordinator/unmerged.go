package coordinator

import (
	"context"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// HandleUnmerged returns the keys whose merge this node has seen fail, and which still have those siblings.
func (c *Coordinator) HandleUnmerged(ctx context.Context, m *wire.Unmerged) (wire.Message, error) {
	p, err := c.planner.Plan(0, m.Keyspace, anyKey(), Options{})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Until(c.peers.Deadline(ctx))*3/4) // the reply must arrive in time
	defer cancel()
	keys := c.viewer.UnmergedKeys(&p, func(key []byte, heads causal.Dots) bool {
		return ctx.Err() == nil && c.hasOtherSiblings(ctx, m.Keyspace, key, heads)
	})
	return &wire.UnmergedReply{Keys: keys}, nil
}

// hasOtherSiblings reports whether a quorum shows that one of the noted siblings is gone. A further sibling does not
// count, because it rarely makes a merge succeed.
func (c *Coordinator) hasOtherSiblings(ctx context.Context, keyspace string, key []byte, heads causal.Dots) bool {
	p, err := c.open(keyspace, key, Options{})
	if err != nil {
		return false
	}
	defer c.end(p.Generation)
	f, err := c.replicas.Read(ctx, &p.Plan, replicas.Query{})
	if err != nil {
		return false
	}
	o := p.Shown(f.Object).WithoutMarkers()
	return !o.NeedsMerge() || !heads.SubsetOf(o.Heads())
}
