package coordinator

import (
	"context"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// TryStored reads a key and merges its siblings as a read would if module were the keyspace's
// resolver. It stores nothing. It also returns the versions that it merged.
func (c *Coordinator) TryStored(ctx context.Context, keyspace string, key []byte, module [32]byte) (conflict.Result, []causal.Version, error) {
	p, err := c.open(keyspace, key, Options{})
	if err != nil {
		return conflict.Result{}, nil, err
	}
	defer c.end(p.Generation)
	f, err := c.replicas.Read(ctx, &p.Plan, replicas.Query{})
	if err != nil {
		return conflict.Result{}, nil, err
	}
	o := p.Shown(f.Object)
	policy := p.Policy.WithModule(module)
	policy.Defers = c.viewer.Defers(p)
	policy.Brief = c.viewer.StoresCheckpoints(p)
	res, err := c.settings.Merger.TryObject(ctx, policy, key, o)
	return res, o.WithoutMarkers().Versions, err
}
