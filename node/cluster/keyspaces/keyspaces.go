// Package keyspaces creates, changes, drops and undeletes keyspaces for the administration API.
package keyspaces

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// Catalog is the cluster's shared metadata.
type Catalog interface {
	View() *cluster.View
	UpdateKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error)
	// ResizeKeyspace is like UpdateKeyspace, but waits for a limited time until the owners under the
	// new N have all data.
	ResizeKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error)
	TrashCatalog
	// StartAncestors puts ancestors into effect in all keyspaces that have the option.
	StartAncestors(ctx context.Context) error
}

// OptionChecker can refuse a change of a keyspace's options.
type OptionChecker interface {
	CheckOptions(ctx context.Context, was, next cluster.Keyspace) error
}

// LWWSwitcher calls commit, which sets the policy lww, only while that drops no siblings.
type LWWSwitcher interface {
	Switch(ctx context.Context, keyspace string, remedy schema.SiblingRemedy, commit func() error) error
}

// Keyspaces administers keyspaces (GET, PUT, DELETE /v1/keyspaces).
type Keyspaces struct {
	// Checker and Switcher may be nil.
	Checker  OptionChecker
	Switcher LWWSwitcher

	catalog Catalog
	file    *config.Cluster
}

// New returns a Keyspaces that takes its defaults and limits from the cluster file.
func New(c Catalog, file *config.Cluster) *Keyspaces {
	return &Keyspaces{catalog: c, file: file}
}

// Keyspaces lists all keyspaces by name.
func (k *Keyspaces) Keyspaces() []schema.KeyspaceInfo {
	v := k.catalog.View()
	out := []schema.KeyspaceInfo{}
	for _, ks := range v.Keyspaces() {
		out = append(out, v.Describe(ks))
	}
	slices.SortFunc(out, func(a, b schema.KeyspaceInfo) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Keyspace returns the options of one keyspace.
func (k *Keyspaces) Keyspace(name string) (schema.KeyspaceInfo, error) {
	v := k.catalog.View()
	ks, ok := v.Keyspace(name)
	if !ok {
		return schema.KeyspaceInfo{}, Missing(v, name)
	}
	return v.Describe(ks), nil
}

// PutKeyspace creates a keyspace, or changes the fields that c names.
func (k *Keyspaces) PutKeyspace(ctx context.Context, name string, c schema.KeyspaceChange) (info schema.KeyspaceInfo, created bool, err error) {
	// Checks that ask other nodes cannot run inside the update of the metadata. So apply the change to a
	// copy first, and run them on that.
	given := c.Options()
	v := k.catalog.View()
	was, exists := v.Keyspace(name)
	was.Name = name
	trial := was
	if err := k.edit(v, &trial, given); err != nil {
		return schema.KeyspaceInfo{}, false, err
	}
	if k.Checker != nil {
		if err := k.Checker.CheckOptions(ctx, was, trial); err != nil {
			return schema.KeyspaceInfo{}, false, err
		}
	}
	update := k.catalog.UpdateKeyspace
	if exists && trial.N != was.N {
		update = k.catalog.ResizeKeyspace
	}
	needsSwitch := func(from, to cluster.Keyspace) bool {
		return k.Switcher != nil && from.Generation != 0 && from.Conflict != config.PolicyLWW && to.Conflict == config.PolicyLWW
	}
	edit := func(v *cluster.View, ks *cluster.Keyspace) error {
		created = ks.Generation == 0
		if exists && ks.Generation != was.Generation {
			return droppedMeanwhile()
		}
		current := *ks
		err := k.edit(v, ks, given)
		ks.Remembers = ks.Ancestors || ks.TriesAncestors()
		if needsSwitch(current, *ks) && !needsSwitch(was, trial) {
			return &problem.Error{Code: problem.Conflict, Detail: "the keyspace got another conflict policy meanwhile", Retryable: true}
		}
		return err
	}
	commit := func() (err error) {
		v, err = update(ctx, name, edit)
		return MetadataError(err)
	}
	if needsSwitch(was, trial) {
		err = k.Switcher.Switch(ctx, name, c.Siblings, commit)
	} else {
		err = commit()
	}
	if err != nil {
		return schema.KeyspaceInfo{}, false, err
	}
	ks, ok := v.Keyspace(name)
	if !ok {
		return schema.KeyspaceInfo{}, false, droppedMeanwhile()
	}
	info = v.Describe(ks)
	info.Warning = v.LocalWriteWarning(ks)
	return info, created, nil
}

func droppedMeanwhile() error {
	return &problem.Error{Code: problem.Conflict, Detail: "the keyspace was dropped meanwhile", Retryable: true}
}

// edit sets the given options of ks, and validates the result. A new keyspace starts from the defaults.
func (k *Keyspaces) edit(v *cluster.View, ks *cluster.Keyspace, given map[string]string) error {
	exists := ks.Generation != 0
	was := ks.Options()
	if !exists {
		was = v.NewKeyspace(k.file, ks.Name)
		was.N = min(was.N, len(v.Members))
	}
	next := was
	for _, o := range config.KeyspaceOptions() {
		if text, ok := given[o.Name]; ok {
			if err := o.Set(&next, text); err != nil {
				return &problem.Error{Code: problem.BadRequest, Detail: err.Error()}
			}
		}
	}
	if places := v.NumStayingOwners(); exists && next.N != was.N && next.N > places {
		return &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf(
			"n=%d needs %d nodes, and the cluster has %d: add nodes with \"dynamo cluster join\" first", next.N, next.N, places)}
	}
	if given["n"] != "" && (!exists || next.N != was.N) {
		if err := k.followN(v, was, &next, exists, given); err != nil {
			return err
		}
	}
	if next.Conflict == config.PolicyResolver {
		// Validation requires a resolver name, so use a placeholder. The real resolver is set by a
		// separate API call, and until then siblings are kept.
		next.Resolver = config.BuiltinPrefix + "any"
	}
	if err := config.ValidateKeyspace(next, len(v.Members), k.file.Limits); err != nil {
		return &problem.Error{Code: problem.BadRequest, Detail: err.Error()}
	}
	ks.SetOptions(next)
	return nil
}

// followN adapts the R and W that a change of N does not mention. They follow if they had their
// default values; otherwise they stay, and must not exceed the new N.
func (k *Keyspaces) followN(v *cluster.View, was config.Keyspace, next *config.Keyspace, exists bool, given map[string]string) error {
	defaults := k.file.ReplicationFor(len(v.Members))
	old, now := defaults.WithN(was.N), defaults.WithN(next.N)
	for _, q := range []struct {
		name     string
		value    *int
		old, now int
		local    bool
	}{{"r", &next.R, old.R, now.R, next.LocalR}, {"w", &next.W, old.W, now.W, next.LocalW}} {
		switch {
		case given[q.name] != "" || q.local:
		case !exists || *q.value == q.old:
			*q.value = q.now
		case *q.value > now.N:
			return &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("%s of keyspace %s was set to %d, more than n=%d: set %s as well", q.name, was.Name, *q.value, now.N, q.name)}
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
	return k.catalog.StartAncestors(ctx)
}
