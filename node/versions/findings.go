package versions

import (
	"context"
	"slices"
	"strings"

	"dynamo/node/cluster"
)

// maxFindingBytes limits the line of a finding that every node keeps in the cluster metadata.
const maxFindingBytes = 512

// publishFindings records the first line of each finding, so that all nodes show it. The example stays in this
// node's certificate. A check without findings removes none, because it may have had other values.
func (r *Resolvers) publishFindings(ctx context.Context, ks cluster.Keyspace, id [32]byte, findings []string) {
	if len(findings) == 0 || r.settings.RecordFindings == nil {
		return
	}
	lines := make([]string, len(findings))
	for i, finding := range findings {
		line, _, _ := strings.Cut(finding, "\n")
		lines[i] = strings.ToValidUTF8(line[:min(len(line), maxFindingBytes)], "")
	}
	if slices.Equal(lines, r.settings.Catalog.View().Findings(ks, id)) {
		return
	}
	if err := r.settings.RecordFindings(ctx, ks, id, lines); err != nil {
		r.settings.Logger.Warn("failed to record the findings of a law check", "keyspace", ks.Name, "err", err)
	}
}
