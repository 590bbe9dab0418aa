package conflict

import (
	"context"
	"errors"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// refuses reports whether CheckValue refuses the result of a merge. Each of two valid writes can take the last item of
// a stock, for example. The verdict is cached, because every read of the siblings asks for it. If the check
// was interrupted, the error is a *Failure.
func (s *Merger) refuses(ctx context.Context, p Policy, key []byte, merged causal.Value) (bool, error) {
	// No merge has a single input, so this is not the cache key of one.
	in := siblings{versions: []causal.Version{{Value: merged}}}
	result := s.cache.get(ctx, mergeKey(p, key, in), func() mergeResult {
		failure, failed := errors.AsType[*Failure](s.CheckValue(ctx, p, key, merged))
		if !failed {
			return mergeResult{}
		}
		return mergeResult{code: failure.Code, detail: failure.Detail, transient: failure.Transient() || ctx.Err() != nil}
	})
	if result.transient {
		return false, &Failure{result.code, result.detail}
	}
	return result.code != "", nil
}

// markIfRefused returns the result of a merge without ancestors, with a mark if its value is refused.
func (s *Merger) markIfRefused(ctx context.Context, p Policy, key []byte, res Result) Result {
	isRefused, err := s.refuses(ctx, p, key, res.Value)
	if failure, failed := errors.AsType[*Failure](err); failed {
		return Result{Kind: Conflict, Code: failure.Code, Detail: failure.Detail}
	}
	if isRefused {
		res.Inexact = replay.InexactInvalid
	}
	return res
}
