package conflict

import (
	"context"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// OfflineResolver returns the module of p for package replay. It need not be the active one, because
// its calls count as checks, and bypass the cache, the shadow and the quarantine. All errors are of type
// *Failure.
func (s *Merger) OfflineResolver(ctx context.Context, p Policy, key []byte) (replay.Resolver, error) {
	return s.offlineResolver(ctx, p, key, false)
}

// CheckedResolver is like OfflineResolver, but checks each merge as that of a read would be. Use it for results
// that clients get or that are stored. p must have exact merges.
func (s *Merger) CheckedResolver(ctx context.Context, p Policy, key []byte) (replay.Resolver, error) {
	return s.offlineResolver(ctx, p, key, true)
}

func (s *Merger) offlineResolver(ctx context.Context, p Policy, key []byte, isChecked bool) (replay.Resolver, error) {
	m, err := s.modules.get(ctx, p.Module)
	if err != nil {
		return replay.Resolver{}, &Failure{codeOf(err), err.Error()}
	}
	if isChecked {
		if failure := s.checkEngine(p); failure != nil {
			return replay.Resolver{}, failure
		}
	}
	merge := func(in siblings) (causal.Value, error) {
		v := s.run(ctx, p, m, key, in)
		if v.code != "" {
			return causal.Value{}, &Failure{v.code, v.detail}
		}
		if !isChecked || !s.needsCheck(PathRead, p, in) {
			return v.value, nil
		}
		if broken, _ := s.violation(ctx, p, m, key, in.asIn(v), v.value); broken != nil {
			return causal.Value{}, &Failure{CodeUnlawful, broken.String()}
		}
		if ctx.Err() != nil {
			return causal.Value{}, &Failure{CodePending, interruptedCheck().detail}
		}
		return v.value, nil
	}
	r := s.replayResolver(p, m, merge)
	r.Update = s.rerun(ctx, p, m, key, func() {})
	return r, nil
}
