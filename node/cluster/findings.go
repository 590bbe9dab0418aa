package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// A law check on one node can find a likely bug that breaks no law. The record of such findings is only for display.
// It belongs to a module and not to a binding, because a rollback brings the bug back.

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

// RewriteChecks passes each finding about a keyspace's resolvers, and the check of each of its candidates, through
// a function. It writes only the records that change.
func (s *State) RewriteChecks(ctx context.Context, keyspace string, finding func(string) string, check func(json.RawMessage) (json.RawMessage, error)) error {
	err := s.applyIfNeeded(ctx, func(c *change) error {
		if err := c.rewriteFindings(keyspace, finding); err != nil {
			return err
		}
		return c.rewriteCandidateChecks(keyspace, check)
	})
	if err != nil {
		return fmt.Errorf("rewrite results of law checks: %w", err)
	}
	return nil
}

func (c *change) rewriteFindings(keyspace string, rewrite func(string) string) error {
	prefix := kindFindings + "/" + keyspace + "/"
	for key, r := range c.old.doc.records {
		var findings []string
		if !strings.HasPrefix(key, prefix) || json.Unmarshal(r.body, &findings) != nil {
			continue
		}
		for i, finding := range findings {
			findings[i] = rewrite(finding)
		}
		if err := c.put(key, findings); err != nil {
			return err
		}
	}
	return nil
}

func (c *change) rewriteCandidateChecks(keyspace string, rewrite func(json.RawMessage) (json.RawMessage, error)) error {
	for _, list := range c.old.nominations[keyspace] {
		list.Candidates = slices.Clone(list.Candidates)
		for i, candidate := range list.Candidates {
			check, err := rewrite(candidate.Check)
			if err != nil {
				return err
			}
			list.Candidates[i].Check = check
		}
		if err := c.put(candidatesKey(keyspace, list.Node), list); err != nil {
			return err
		}
	}
	return nil
}
