package conflict

import (
	"context"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// TryObject is like Merge, but waits until the module is compiled, and records the steps. Failures
// of the module count as those of a trial.
func (s *Merger) TryObject(ctx context.Context, p Policy, key []byte, o causal.Object) (Result, error) {
	if _, err := s.modules.get(ctx, p.Module); err != nil {
		return Result{}, &problem.Error{Code: problem.NotFound, Detail: err.Error(), Err: err}
	}
	return s.Merge(ctx, PathTry, p, key, o), nil
}
