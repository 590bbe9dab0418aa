package resolvers

import (
	"bytes"
	"context"
	"slices"

	"dynamo/node/merging/conflict"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// maxParsedBytes limits the values that are compared as JSON, because a parsed value is many times as large.
const maxParsedBytes = 64 << 10

// TryWarning explains why a trial merge has not run the resolver's three-way merge, which its author would
// expect. It returns "" for other merges. base is nil if it is unknown.
func TryWarning(m *resolver.Module, base *schema.TrySibling, siblings []schema.TrySibling) string {
	features := m.Description().Features
	isScript := features&resolver.FeatureInterpreter != 0
	equalsBase := func(s schema.TrySibling) bool {
		if s.Deleted || base.Deleted {
			return s.Deleted == base.Deleted
		}
		isSmall := max(len(s.Value), len(base.Value)) <= maxParsedBytes
		return bytes.Equal(s.Value, base.Value) || (isScript && isSmall && laws.EqualJSON(s.Value, base.Value))
	}
	switch {
	case base == nil && m.IsMerge3():
		return "without a base, merge3 cannot merge, and the newest value wins"
	case base == nil && features&resolver.FeatureFieldByField != 0 && !m.IgnoresAncestor():
		return "without a base, the resolver cannot tell what each side has changed, and only combines the values"
	case m.IsMerge3() && slices.ContainsFunc(siblings, equalsBase):
		return "one side equals the base, so merge3 is skipped, and the other side wins"
	}
	return ""
}

// tryWarning is like TryWarning, for a merge that the Merger may have completed without the module.
func (r *Resolvers) tryWarning(ctx context.Context, module [32]byte, res conflict.Result, in schema.TryInputs) string {
	if res.Code != "" || len(in.Siblings) < 2 {
		return ""
	}
	if res.Merged == "" {
		return "the resolver was not called, because these siblings are equal or deleted"
	}
	m, err := r.settings.Merger.Load(ctx, module)
	if err != nil {
		return "" // the request has ended, because the module has just run
	}
	return TryWarning(m, in.Ancestor, in.Siblings)
}
