package resolvers

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Restore activates a resolver from a backup. Unlike Upload, it leaves the conflict policy alone
// and keeps the verdict in b, because the samples of the original law check are not available.
func (r *Resolvers) Restore(ctx context.Context, b cluster.Binding, module, config []byte) error {
	b.SHA256, b.Size = resolver.Identity(module, config), len(module)
	m, err := r.Install(ctx, module, config)
	if err != nil {
		return err
	}
	b.ABI = string(m.Info().ABI)
	b, err = r.settings.Bindings.Bind(ctx, r.withTraits(b, m))
	if err != nil {
		return coordinator.MetadataError(err)
	}
	r.enableAncestors(ctx, b, schema.ResolverCheck{})
	r.updateTrial(ctx, b.Keyspace)
	r.renewals.wanted.Notify()
	return nil
}

// Install stores and compiles a resolver from a backup on all reachable members.
func (r *Resolvers) Install(ctx context.Context, module, config []byte) (*resolver.Module, error) {
	m, err := r.storeAndCompile(ctx, resolver.Identity(module, config), module, config, true)
	if err != nil {
		return nil, resolverError(err)
	}
	_, err = r.distribute(ctx, &wire.ModulePut{Module: module, Config: config})
	return m, err
}
