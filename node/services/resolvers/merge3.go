package resolvers

import (
	"context"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Without ancestors, a merge3 resolver would lose one side of every conflict. A keyspace therefore cannot get
// such a resolver while they are off, and cannot switch them off while it has one. If two nodes make these
// changes concurrently, both succeed, and the merger marks each result.

// ancestorsOff reports whether a keyspace has no ancestors, and no resolver may switch them on.
func ancestorsOff(ks cluster.Keyspace) bool { return !ks.Ancestors && !ks.AutoAncestors }

// checkAncestorsFor returns an error if the module needs ancestors, and the keyspace has switched them off.
func checkAncestorsFor(m *resolver.Module, ks cluster.Keyspace) error {
	if !m.IsMerge3() || !ancestorsOff(ks) {
		return nil
	}
	return &problem.Error{Code: problem.ResolverInvalid, Detail: fmt.Sprintf(
		`a merge3 resolver needs ancestors, which are off in keyspace %[1]s: run "dynamo keyspace update %[1]s --ancestors" first`, ks.Name)}
}

// CheckOptions returns an error if the keyspace's resolver cannot work after its options change from was to next.
func (r *Resolvers) CheckOptions(ctx context.Context, was, next cluster.Keyspace) error {
	mergesTwoWay := func(ks cluster.Keyspace) bool { return ks.Conflict == config.PolicyResolver && ancestorsOff(ks) }
	b, bound := r.settings.Catalog.View().Active(next.Name)
	if !bound || mergesTwoWay(was) || !mergesTwoWay(next) {
		return nil
	}
	m, err := r.settings.Merger.Load(ctx, b.SHA256)
	if err != nil {
		return fetchError(err)
	}
	if !m.IsMerge3() {
		return nil
	}
	return &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf(
		"keyspace %s has a merge3 resolver, which needs ancestors: keep them on, or replace or remove the resolver first", next.Name)}
}

// lawfulByConstruction reports whether a module counts as lawful although its check may have tested little or
// nothing. The adapter of merge3 keeps the laws for any function, so only a counterexample speaks against it.
// With check=off, none would ever be looked for.
func lawfulByConstruction(m *resolver.Module, outcome string) bool {
	return m.IsMerge3() && outcome != schema.OutcomeUnlawful && outcome != schema.CheckOff
}
