package resolvers

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// builtinLWW is the name of the built-in resolver that returns the newest sibling.
const builtinLWW = "lww"

// activate calls commit, which makes b the active version. The built-in resolver lww would turn a merged 15 into the 13
// of its newest sibling, as the policy lww would, so it takes the same switch.
func (r *Resolvers) activate(ctx context.Context, b cluster.Binding, remedy schema.SiblingRemedy, commit func() error) error {
	if r.settings.SwitchToLWW == nil || !r.isLWW(b) || r.showsNewest(b.Keyspace) {
		return commit()
	}
	return r.settings.SwitchToLWW(ctx, b.Keyspace, remedy, commit)
}

// isLWW reports whether a version is the built-in resolver lww, also if it was uploaded as a file.
func (r *Resolvers) isLWW(b cluster.Binding) bool {
	module, ok := r.settings.Builtins(builtinLWW)
	return b.Builtin == builtinLWW || (ok && resolver.Identity(module, nil) == b.SHA256)
}

// showsNewest reports whether the readers of a keyspace already get the newest sibling.
func (r *Resolvers) showsNewest(keyspace string) bool {
	v := r.settings.Catalog.View()
	ks, _ := v.Keyspace(keyspace)
	active, isBound := v.Active(keyspace)
	return ks.Conflict == config.PolicyLWW || (ks.Conflict == config.PolicyResolver && isBound && r.isLWW(active))
}
