package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

// A law check on one node can find a likely bug that breaks no law. The record of such findings is only for display,
// so older releases may ignore it. It belongs to a module and not to a binding, because a rollback brings the bug back.

func findingsKey(k Keyspace, sha256 [32]byte) string {
	return fmt.Sprintf("%s/%s/%d/%x", kindFindings, k.Name, k.Generation, sha256)
}

// Findings returns the recorded findings about a resolver of a keyspace, each in one line.
func (v *View) Findings(k Keyspace, sha256 [32]byte) []string {
	var findings []string
	if json.Unmarshal(v.doc.records[findingsKey(k, sha256)].body, &findings) != nil {
		return nil // there is no record, or it is from a later release
	}
	return findings
}

// RecordFindings replaces the findings about a resolver of a keyspace.
func (s *State) RecordFindings(ctx context.Context, k Keyspace, sha256 [32]byte, findings []string) error {
	err := s.applyIfNeeded(ctx, func(c *change) error { return c.put(findingsKey(k, sha256), findings) })
	if err != nil {
		return fmt.Errorf("record findings of a law check: %w", err)
	}
	return nil
}
