package resolvers

import (
	"context"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// LawCheckingMerger is a Merger that collapses siblings only after verifying the merge laws on
// them. Earlier checks covered other values, and a collapse cannot be undone.
type LawCheckingMerger struct {
	*conflict.Merger
	Laws *Laws
}

// Collapse calls Merger.Collapse and discards the result unless the merge passes its check.
func (c LawCheckingMerger) Collapse(ctx context.Context, p conflict.Policy, key []byte, o causal.Object) (causal.Object, bool) {
	if c.Exact(p) {
		p.CheckMerges = true // Verify would merge the siblings without their ancestor
		return c.Merger.Collapse(ctx, p, key, o)
	}
	to, ok := c.Merger.Collapse(ctx, p, key, o)
	if !ok || !c.Verify(ctx, p, key, o.WithoutMarkers().Versions) {
		return o, false
	}
	return to, true
}

// Verify reports whether the two-way laws hold on these siblings. Otherwise it records a key violation,
// or quarantines the version.
func (c LawCheckingMerger) Verify(ctx context.Context, p conflict.Policy, key []byte, versions []causal.Version) bool {
	m, err := c.Load(ctx, p.Module)
	if err != nil {
		return false
	}
	values, _ := conflict.Ordered(versions)
	siblings := make([]resolver.Sibling, len(values))
	for i, v := range values {
		siblings[i] = conflict.SiblingOf(v)
	}
	broken, err := laws.AgreeModule(ctx, m, p.Keyspace, key, p.MaxValueBytes, siblings)
	if broken != nil {
		c.Laws.handleViolation(ctx, p, m, key, laws.Report{Outcome: laws.Unlawful, Violation: broken})
	}
	return broken == nil && err == nil
}
