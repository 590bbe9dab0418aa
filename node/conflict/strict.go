package conflict

import (
	"context"
	"errors"

	"dynamo/node/causal"
)

// refuses reports whether CheckValue refuses the result of a merge. Each of two valid writes can take the last item of
// a stock, for example. The verdict is cached, because every read of the siblings asks for it.
func (s *Merger) refuses(ctx context.Context, p Policy, key []byte, merged causal.Value) bool {
	// No merge has a single input, so this is not the cache key of one.
	in := siblings{versions: []causal.Version{{Value: merged}}}
	result := s.cache.get(ctx, mergeKey(p, key, in), func() mergeResult {
		failure, failed := errors.AsType[*Failure](s.CheckValue(ctx, p, key, merged))
		if !failed {
			return mergeResult{}
		}
		return mergeResult{code: failure.Code, transient: failure.Transient() || ctx.Err() != nil}
	})
	return result.code != "" && !result.transient
}
