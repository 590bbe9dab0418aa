package resolvers

import (
	"context"
	"slices"

	"dynamo/node/cluster"
)

// maxFindingBytes limits the line of a finding that every node keeps in the cluster metadata.
const maxFindingBytes = 512

// publishFindings records each finding without its values, so that all nodes show it.
// A check without findings removes none, because it may have had other values.
func (r *Resolvers) publishFindings(ctx context.Context, ks cluster.Keyspace, id [32]byte, findings []string) {
	if len(findings) == 0 || r.settings.RecordFindings == nil {
		return
	}
	lines := redactFindings(findings, findingWithoutValues)
	if slices.Equal(lines, r.settings.Catalog.View().Findings(ks, id)) {
		return
	}
	if err := r.settings.RecordFindings(ctx, ks, id, lines); err != nil {
		r.settings.Logger.Warn("failed to record the findings of a law check", "keyspace", ks.Name, "err", err)
	}
}
