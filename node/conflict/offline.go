package conflict

import (
	"context"

	"dynamo/node/causal"
	"dynamo/node/internal/merging/replay"
)

// OfflineResolver returns the module of p for package replay. It need not be the active one, because
// its calls bypass the cache, the statistics, the shadow and the quarantine. All errors are of type
// *Failure.
func (s *Merger) OfflineResolver(ctx context.Context, p Policy, key []byte) (replay.Resolver, error) {
	m, err := s.modules.get(ctx, p.Module)
	if err != nil {
		return replay.Resolver{}, &Failure{codeOf(err), err.Error()}
	}
	merge := func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		v := s.run(ctx, p, m, key, siblings{[]causal.Version{a, b}, base})
		if v.code != "" {
			return causal.Value{}, &Failure{v.code, v.detail}
		}
		return v.value, nil
	}
	return replay.Resolver{Merge: merge, WantsDeleted: m.WantsDeleted(), MergesDeletes: m.MergesDeletes(), IgnoresAncestor: s.ignoresAncestor(p)}, nil
}
