package versions

import (
	"context"

	"dynamo/node/config"
)

// CandidateLife is the former name of UnusedModuleTTL.
//
// Deprecated: Use [UnusedModuleTTL].
const CandidateLife = UnusedModuleTTL

// Shelf is the former name of ModuleStorage.
//
// Deprecated: Use [ModuleStorage].
type Shelf = ModuleStorage

// Guarded is the former name of LawCheckingMerger.
//
// Deprecated: Use [LawCheckingMerger].
type Guarded = LawCheckingMerger

// BindFirst is the former name of BindInitial.
//
// Deprecated: Use [Resolvers.BindInitial].
func (r *Resolvers) BindFirst(ctx context.Context, keyspaces []config.Keyspace) {
	r.BindInitial(ctx, keyspaces)
}
