package versions

import (
	"context"
	"errors"

	"dynamo/node/problem"
	"dynamo/resolver"
)

// activateFormatFor activates the storage format that a module needs. Asking the members to compile it is
// not enough: one of release 0.7 that is down, or is downgraded later, would refuse a large module after its
// activation, and return siblings where the others merge.
func (r *Resolvers) activateFormatFor(ctx context.Context, m *resolver.Module) error {
	if !m.Info().Large || r.settings.ActivateFormat7 == nil {
		return nil
	}
	err := r.settings.ActivateFormat7(ctx)
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Code == problem.Conflict {
		return &problem.Error{Code: e.Code, Detail: "nothing was activated: the module has more code than release 0.7 accepts, and " + e.Detail}
	}
	return err
}
