package versions

import (
	"context"

	"dynamo/node/causal"
	"dynamo/node/conflict"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Guarded replaces siblings by their merge only if no law is broken on these very siblings: a check tests what there
// was at its time, and what is replaced is gone from all disks.
type Guarded struct {
	*conflict.Merger
	Laws *Laws
}

// Collapse is that of the Merger. A version that breaks a law is not called any more.
func (c Guarded) Collapse(ctx context.Context, p conflict.Policy, key []byte, o causal.Object) (causal.Object, bool) {
	to, ok := c.Merger.Collapse(ctx, p, key, o)
	if !ok || !c.Verify(ctx, p, key, o.WithoutMarkers().Versions) {
		return o, false
	}
	return to, true
}

// Verify reports whether the two-way laws hold on these siblings. A violation quarantines the version.
func (c Guarded) Verify(ctx context.Context, p conflict.Policy, key []byte, versions []causal.Version) bool {
	m, err := c.Load(ctx, p.Module)
	if err != nil {
		return false
	}
	merge := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		resp, _, err := m.Merge(ctx, resolver.Request{Keyspace: p.Keyspace, Key: key, Siblings: in}, p.MaxValueBytes)
		return resp, err
	}
	values, _ := conflict.Ordered(versions)
	siblings := make([]resolver.Sibling, len(values))
	for i, v := range values {
		siblings[i] = conflict.SiblingOf(v)
	}
	broken, err := laws.Agree(ctx, merge, siblings, m.WantsDeleted())
	if broken != nil {
		c.Laws.condemn(p, laws.Report{Outcome: laws.Unlawful, Violation: broken})
	}
	return broken == nil && err == nil
}
