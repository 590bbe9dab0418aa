package keyspaces

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"dynamo/node/cluster"
	"dynamo/node/problem"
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
// keyspace in use or, if there is none, the most recently dropped one. It is refused if the name is both in use and in the trash.
func (k *Keyspaces) PurgeKeyspace(ctx context.Context, name string, generation uint64) error {
	v := k.catalog.View()
	live, used := v.Keyspace(name)
	if !used || generation != 0 {
		return MetadataError(k.catalog.PurgeKeyspace(ctx, name, generation))
	}
	var trashed []string
	for _, t := range v.Trash() {
		if t.Name == name {
			trashed = append(trashed, strconv.FormatUint(t.Generation, 10))
		}
	}
	if len(trashed) > 0 {
		return &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf("keyspace %s is both in use, as generation %d, and in the trash, as generation %s; "+
			"select the one to purge with --generation, and first delete the one in use if you mean that", name, live.Generation, strings.Join(trashed, " and "))}
	}
	return MetadataError(k.catalog.DropKeyspace(ctx, name))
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
