package coordinator

import (
	"context"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/conflict"
)

// TryStored reads a key and merges its siblings as a read would if module were the keyspace's
// resolver. It stores nothing. It also returns the versions that it merged.
func (c *Coordinator) TryStored(ctx context.Context, keyspace string, key []byte, module [32]byte) (conflict.Result, []causal.Version, error) {
	p, err := c.open(keyspace, key, Options{})
	if err != nil {
		return conflict.Result{}, nil, err
	}
	defer c.end(p.generation)
	o, err := c.read(ctx, p)
	if err != nil {
		return conflict.Result{}, nil, err
	}
	o = p.visible(o)
	policy := p.policy
	if module != policy.Module {
		// The epoch, law check and quarantine of the active version do not apply to another module.
		policy = conflict.Policy{
			Keyspace: policy.Keyspace, Conflict: config.PolicyResolver, Module: module,
			MaxValueBytes: policy.MaxValueBytes, Remembers: policy.Remembers,
		}
	}
	policy.Defers = c.defers(p)
	policy.Brief = c.storesCheckpoints(p)
	res, err := c.settings.Merger.TryObject(ctx, policy, key, o)
	return res, o.WithoutMarkers().Versions, err
}
