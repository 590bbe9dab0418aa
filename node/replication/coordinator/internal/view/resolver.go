package view

import (
	"context"
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/plan"
)

// maxReplacedResolvers limits the earlier resolvers that are tried for the base of one write.
const maxReplacedResolvers = 3

// ResolverFor returns the resolver for writes to o. A client may have read its value before the
// resolver was replaced, so the result also offers the previous ones.
func (vw *Viewer) ResolverFor(ctx context.Context, p *plan.Request, o causal.Object) replay.Resolver {
	metadata, policy, key := p.View, p.Policy, p.Target.Key
	r := vw.Merger.Resolver(ctx, policy, key, o)
	r.Replaced = func() (replaced []replay.Resolver) {
		tried := [][32]byte{policy.Module}
		for _, b := range slices.Backward(metadata.Bindings(policy.Keyspace)) {
			if len(tried) > maxReplacedResolvers {
				break
			}
			if slices.Contains(tried, b.SHA256) {
				continue
			}
			tried = append(tried, b.SHA256)
			earlier := policy
			earlier.Module, earlier.Builtin = b.SHA256, b.Builtin
			// Without its module, the write is treated like any other whose base is unknown.
			if resolver, err := vw.Merger.ReplacedResolver(ctx, earlier, key); err == nil {
				replaced = append(replaced, resolver)
			}
		}
		return replaced
	}
	return r
}
