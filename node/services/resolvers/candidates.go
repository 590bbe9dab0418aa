package resolvers

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Limits on the values and the detail text of a candidate's check result. The result is part of the
// cluster metadata, which every node keeps in memory.
const (
	maxCheckValueBytes  = 2 << 10
	maxCheckDetailBytes = 1 << 10
)

// recordCandidate lists an upload in the cluster metadata. A token of only some keyspaces cannot use it without that entry.
func (r *Resolvers) recordCandidate(ctx context.Context, keyspace string, id [32]byte, up schema.ResolverUpload) error {
	check, err := encodeCheck(up.Check)
	if err != nil {
		return err
	}
	return coordinator.MetadataError(r.settings.Bindings.Nominate(ctx, keyspace, cluster.Candidate{SHA256: id, Size: up.Size, Check: check}))
}

// updateCandidateCheck replaces a candidate's recorded law check with the failed check that has
// prevented its activation. The results can differ because there may have been no values to test
// when the candidate was uploaded.
func (r *Resolvers) updateCandidateCheck(ctx context.Context, keyspace string, id [32]byte, found schema.ResolverCheck) {
	check, err := encodeCheck(found)
	if err == nil {
		err = r.settings.Bindings.Recheck(ctx, keyspace, id, check)
	}
	if err != nil {
		r.settings.Logger.Warn("failed to record the law check of a resolver candidate", "keyspace", keyspace, "sha256", hex.EncodeToString(id[:]), "err", err)
	}
}

// encodeCheck returns a candidate's check as the cluster metadata has it.
func encodeCheck(c schema.ResolverCheck) (json.RawMessage, error) {
	if c.UsedStoredValues {
		c = redactCheck(c)
	}
	return json.Marshal(truncateCheck(c))
}

// candidateCheck returns the recorded check of a candidate, with its example if this node has one for that outcome.
func (r *Resolvers) candidateCheck(keyspace string, c cluster.Candidate) json.RawMessage {
	var recorded schema.ResolverCheck
	if r.settings.Example == nil || json.Unmarshal(c.Check, &recorded) != nil {
		return c.Check
	}
	example, ok := r.settings.Example(keyspace, c.SHA256)
	if !ok || example.Outcome != recorded.Outcome {
		return c.Check
	}
	whole, _ := json.Marshal(example) // all its fields can be encoded
	return whole
}

// truncateCheck drops the parts of c that are too large for the metadata.
func truncateCheck(c schema.ResolverCheck) schema.ResolverCheck {
	c.Explanation = "" // it repeats the other fields
	if len(strings.Join(c.Findings, "")) > maxCheckValueBytes {
		c.Findings = slices.Clone(c.Findings)
		for i, finding := range c.Findings {
			c.Findings[i], _, _ = strings.Cut(finding, "\n") // the example follows the first line
		}
	}
	size := len(c.Ancestor)
	for _, values := range [][][]byte{c.Inputs, c.Outputs} {
		for _, v := range values {
			size += len(v)
		}
	}
	if size > maxCheckValueBytes {
		c.Inputs, c.Outputs, c.Ancestor = nil, nil, nil
	}
	if len(c.Detail) > maxCheckDetailBytes {
		c.Detail = strings.ToValidUTF8(c.Detail[:maxCheckDetailBytes], "") + "…"
	}
	return c
}

// candidates lists the uploads that are not active and still stored here.
func (r *Resolvers) candidates(v *cluster.View, keyspace string) []schema.ResolverCandidate {
	out := []schema.ResolverCandidate{}
	for _, c := range v.Candidates(keyspace) {
		at := time.UnixMilli(int64(c.Time)).UTC()
		if r.settings.Now().Sub(at) >= UnusedModuleTTL { // newer candidates are never removed
			if here, err := r.moduleGC.has(c.SHA256); err != nil || !here {
				continue
			}
		}
		stored := r.contentsOf(c.SHA256)
		out = append(out, schema.ResolverCandidate{
			SHA256: hex.EncodeToString(c.SHA256[:]), Time: at, Size: c.Size, Kind: stored.kind, ConfigSize: stored.configBytes,
			Check: r.candidateCheck(keyspace, c),
		})
	}
	return out
}
