package coordinator

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// Catalog is the cluster's shared metadata.
type Catalog interface {
	View() *cluster.View
	PutKeyspace(ctx context.Context, k cluster.Keyspace) (*cluster.View, error)
	// ResizeKeyspace is like PutKeyspace, but also changes N. It waits for a limited time until the
	// owners under the new N have all data.
	ResizeKeyspace(ctx context.Context, k cluster.Keyspace) (*cluster.View, error)
	TrashCatalog
	// StartAncestors puts ancestors into effect in all keyspaces that have the option.
	StartAncestors(ctx context.Context) error
}

// Formats tells whether the members can store the data that a keyspace option needs.
type Formats interface {
	// CheckAncestors returns an error if some member may be unable to read objects with ancestors.
	CheckAncestors(ctx context.Context) error
	// Available reports whether storage format 3 is active or can be activated.
	Available() bool
	// Activate activates storage format 3. If a member prevents that, the error names it.
	Activate(ctx context.Context) error
}

// Keyspaces administers keyspaces (GET, PUT, DELETE /v1/keyspaces).
type Keyspaces struct {
	catalog Catalog
	file    *config.Cluster
	formats Formats
}

// NewKeyspaces returns a Keyspaces that takes its defaults and limits from the cluster file.
func NewKeyspaces(c Catalog, file *config.Cluster, formats Formats) *Keyspaces {
	return &Keyspaces{catalog: c, file: file, formats: formats}
}

// Keyspaces lists all keyspaces by name.
func (k *Keyspaces) Keyspaces() []schema.KeyspaceInfo {
	v := k.catalog.View()
	out := []schema.KeyspaceInfo{}
	for _, ks := range v.Keyspaces() {
		out = append(out, keyspaceInfo(v, ks))
	}
	slices.SortFunc(out, func(a, b schema.KeyspaceInfo) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Keyspace returns the options of one keyspace.
func (k *Keyspaces) Keyspace(name string) (schema.KeyspaceInfo, error) {
	v := k.catalog.View()
	ks, ok := v.Keyspace(name)
	if !ok {
		return schema.KeyspaceInfo{}, missingKeyspace(v, name)
	}
	return keyspaceInfo(v, ks), nil
}

func keyspaceInfo(v *cluster.View, ks cluster.Keyspace) schema.KeyspaceInfo {
	info := schema.KeyspaceInfo{
		Name: ks.Name, N: ks.N, R: ks.R, W: ks.W, Conflict: string(ks.Conflict), Durability: string(ks.Durability),
		MaxValueBytes: ks.MaxValueBytes, Ancestors: ks.Ancestors, Generation: ks.Generation, Moving: ks.Resizing(),
		StaleWrites: config.StaleWritesRefuse, InRestore: ks.InRestore, LastBackup: v.LastBackup(ks),
		LocalR: ks.LocalR, LocalW: ks.LocalW, TTL: schema.TTL(ks.TTL),
	}
	if ks.KeepStaleWrites {
		info.StaleWrites = config.StaleWritesKeep
	}
	if b, ok := v.Active(ks.Name); ok && ks.Conflict == config.PolicyResolver {
		info.Resolver = hex.EncodeToString(b.SHA256[:])
	}
	return info
}

// PutKeyspace creates a keyspace, or changes the fields that c names.
func (k *Keyspaces) PutKeyspace(ctx context.Context, name string, c schema.KeyspaceChange) (info schema.KeyspaceInfo, created bool, err error) {
	v := k.catalog.View()
	ks, exists := v.Keyspace(name)
	if !exists {
		ks = k.defaults(v, name)
	}
	put := k.catalog.PutKeyspace
	if c.N != nil && (!exists || *c.N != ks.N) {
		if exists {
			put = k.catalog.ResizeKeyspace
			if places := v.NumStayingOwners(); *c.N > places {
				return schema.KeyspaceInfo{}, false, &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf(
					"n=%d needs %d nodes, and the cluster has %d: add nodes with \"dynamo cluster join\" first", *c.N, *c.N, places)}
			}
		}
		if err := k.setN(&ks, exists, c); err != nil {
			return schema.KeyspaceInfo{}, false, err
		}
	}
	setQuorums(&ks, c)
	setIf(&ks.MaxValueBytes, c.MaxValueBytes)
	setIf(&ks.TTL, (*time.Duration)(c.TTL))
	if c.Ancestors != nil {
		ks.Ancestors, ks.AutoAncestors = *c.Ancestors, false
	}
	if !ks.Ancestors {
		ks.Remembers = false
	} else if !ks.Remembers {
		err := k.formats.CheckAncestors(ctx)
		if err != nil && c.Ancestors != nil {
			return schema.KeyspaceInfo{}, false, &problem.Error{Code: problem.Conflict, Detail: "enabling ancestors requires support on all members: " + err.Error(), Retryable: true, Err: err}
		}
		ks.Remembers = err == nil // or as soon as all can: see EnableAncestors
	}
	if s := c.StaleWrites; s != nil {
		if *s != config.StaleWritesRefuse && *s != config.StaleWritesKeep {
			return schema.KeyspaceInfo{}, false, &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("stale_writes must be refuse or keep, not %.64q", *s)}
		}
		ks.KeepStaleWrites = *s == config.StaleWritesKeep
	}
	if c.Conflict != nil {
		ks.Conflict = config.Policy(*c.Conflict)
	}
	if c.Durability != nil {
		ks.Durability = config.Durability(*c.Durability)
	}
	if err := k.check(v, ks); err != nil {
		return schema.KeyspaceInfo{}, false, err
	}
	// Activation is permanent, so it comes after all checks.
	if c.LocalR || c.LocalW || c.StaleWrites != nil && ks.KeepStaleWrites || c.TTL != nil && ks.TTL > 0 {
		if err := k.formats.Activate(ctx); err != nil {
			return schema.KeyspaceInfo{}, false, err
		}
	}
	v, err = put(ctx, ks)
	if err != nil {
		return schema.KeyspaceInfo{}, false, MetadataError(err)
	}
	ks, ok := v.Keyspace(name)
	if !ok {
		return schema.KeyspaceInfo{}, false, &problem.Error{Code: problem.Conflict, Detail: "the keyspace was dropped meanwhile", Retryable: true}
	}
	info = keyspaceInfo(v, ks)
	info.Warning = v.LocalWriteWarning(ks)
	return info, !exists, nil
}

// setN changes the N of a keyspace. R and W follow if they had their default values; otherwise they
// stay, and must not exceed the new N.
func (k *Keyspaces) setN(ks *cluster.Keyspace, exists bool, c schema.KeyspaceChange) error {
	was, now := k.file.Replication.WithN(ks.N), k.file.Replication.WithN(*c.N)
	ks.N = now.N
	for _, q := range []struct {
		name      string
		value     *int
		was, now  int
		mentioned bool
	}{{"r", &ks.R, was.R, now.R, c.R != nil || c.LocalR || ks.LocalR}, {"w", &ks.W, was.W, now.W, c.W != nil || c.LocalW || ks.LocalW}} {
		switch {
		case !exists || *q.value == q.was:
			*q.value = q.now
		case *q.value > now.N && !q.mentioned:
			return &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("%s of keyspace %s was set to %d, more than n=%d: set %s as well", q.name, ks.Name, *q.value, now.N, q.name)}
		}
	}
	return nil
}

// EnableAncestors puts ancestors into effect in keyspaces that got the option before it was known
// whether all members support it, such as those of the cluster file.
func (k *Keyspaces) EnableAncestors(ctx context.Context) error {
	if !slices.ContainsFunc(k.catalog.View().Keyspaces(), func(ks cluster.Keyspace) bool { return ks.Ancestors && !ks.Remembers }) {
		return nil
	}
	if err := k.formats.CheckAncestors(ctx); err != nil {
		return err
	}
	return k.catalog.StartAncestors(ctx)
}

// setQuorums applies the R and W of c to ks. If R or W is "local", its number is set to a majority
// of N, which is used when no local quorum is possible.
func setQuorums(ks *cluster.Keyspace, c schema.KeyspaceChange) {
	setIf(&ks.R, c.R)
	setIf(&ks.W, c.W)
	if ks.LocalR = c.LocalR || ks.LocalR && c.R == nil; ks.LocalR {
		ks.R = majority(ks.N)
	}
	if ks.LocalW = c.LocalW || ks.LocalW && c.W == nil; ks.LocalW {
		ks.W = majority(ks.N)
	}
}

func setIf[T any](dst, src *T) {
	if src != nil {
		*dst = *src
	}
}

func (k *Keyspaces) defaults(v *cluster.View, name string) cluster.Keyspace {
	d := k.file.NewKeyspace(name)
	return cluster.Keyspace{
		Name: name, N: min(d.N, len(v.Members)), R: d.R, W: d.W, Conflict: d.Conflict, Durability: d.Durability,
		MaxValueBytes: d.MaxValueBytes, Ancestors: d.Ancestors, AutoAncestors: d.AutoAncestors,
	}
}

func (k *Keyspaces) check(v *cluster.View, ks cluster.Keyspace) error {
	c := config.Keyspace{
		Name: ks.Name, N: ks.N, R: ks.R, W: ks.W, Conflict: ks.Conflict, Durability: ks.Durability,
		MaxValueBytes: ks.MaxValueBytes, Ancestors: ks.Ancestors,
	}
	if ks.Conflict == config.PolicyResolver {
		// Validation requires a resolver name, so use a placeholder. The real resolver is set by a
		// separate API call, and until then siblings are kept.
		c.Resolver = config.BuiltinPrefix + "any"
	}
	if err := config.ValidateKeyspace(c, len(v.Members), k.file.Limits); err != nil {
		return &problem.Error{Code: problem.BadRequest, Detail: err.Error()}
	}
	return nil
}

// MetadataError converts the error of a metadata change for the client. It returns nil for nil.
func MetadataError(err error) error {
	if e, ok := errors.AsType[*problem.Error](err); ok {
		return e
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrNotParticipating), errors.Is(err, cluster.ErrUnreachable):
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
	case errors.Is(err, cluster.ErrImmutable), errors.Is(err, cluster.ErrConflict):
		return &problem.Error{Code: problem.Conflict, Detail: err.Error(), Err: err}
	case errors.Is(err, cluster.ErrUnknown):
		return &problem.Error{Code: problem.KeyspaceUnknown, Detail: err.Error(), Err: err}
	}
	return &problem.Error{Code: problem.Internal, Detail: "the cluster metadata could not be changed", Err: err}
}
