package keyspaces

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/schema"
)

// TrashCatalog is the part of the cluster metadata that drops and undeletes keyspaces.
type TrashCatalog interface {
	TrashKeyspace(ctx context.Context, name string) error
	// DropKeyspace bypasses the trash.
	DropKeyspace(ctx context.Context, name string) error
	PurgeKeyspace(ctx context.Context, name string, generation uint64) error
	Undelete(ctx context.Context, name string, generation uint64, acceptLoss bool) (*cluster.View, error)
}

// Trash lists the keyspaces that can be undeleted.
func (k *Keyspaces) Trash() schema.Trash {
	out := schema.Trash{
		Keyspaces:        []schema.TrashedKeyspace{},
		RetentionSeconds: k.file.Limits.TrashRetention.Seconds(),
		Disabled:         k.trashDisabled(),
	}
	for _, t := range k.catalog.View().Trash() {
		out.Keyspaces = append(out.Keyspaces, schema.TrashedKeyspace{
			Name: t.Name, Generation: t.Generation, DroppedAt: t.DroppedAt, Restoring: t.Restoring, Held: t.Held,
		})
	}
	return out
}

// trashDisabled returns why a drop would be final, or "".
func (k *Keyspaces) trashDisabled() string {
	if k.file.Limits.TrashRetention == 0 {
		return "trash_retention is 0"
	}
	return ""
}

// DropKeyspace moves a keyspace to the trash, or purges it if the trash is disabled.
func (k *Keyspaces) DropKeyspace(ctx context.Context, name string) error {
	if _, ok := k.catalog.View().Keyspace(name); !ok {
		return Unknown(name)
	}
	if k.trashDisabled() != "" {
		return MetadataError(k.catalog.DropKeyspace(ctx, name))
	}
	return MetadataError(k.catalog.TrashKeyspace(ctx, name))
}

// PurgeKeyspace permanently deletes a generation that is in the trash. Generation 0 means the
// keyspace in use or, if there is none, the most recently dropped one.
func (k *Keyspaces) PurgeKeyspace(ctx context.Context, name string, generation uint64) error {
	if _, used := k.catalog.View().Keyspace(name); used && generation == 0 {
		return MetadataError(k.catalog.DropKeyspace(ctx, name))
	}
	return MetadataError(k.catalog.PurgeKeyspace(ctx, name, generation))
}

// UndeleteKeyspace brings a keyspace back from the trash; see [cluster.State.Undelete].
func (k *Keyspaces) UndeleteKeyspace(ctx context.Context, name string, generation uint64, acceptLoss bool) (schema.KeyspaceInfo, error) {
	v, err := k.catalog.Undelete(ctx, name, generation, acceptLoss)
	if err != nil {
		return schema.KeyspaceInfo{}, MetadataError(err)
	}
	ks, _ := v.Keyspace(name)
	return v.Describe(ks), nil
}
