// Package backup copies a cluster's keyspaces into an archive and back.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// workers is the number of partitions that are copied at a time.
const workers = 4

// Job holds the cluster client, the archive and the progress meter of a backup or restore.
type Job struct {
	Client  *client.Client
	Archive *archive.Archive
	Meter   *progress.Meter
}

// Options configure a backup.
type Options struct {
	// Keyspaces names the keyspaces to back up. Empty means all.
	Keyspaces          []string
	Full, AllowPartial bool
}

// Summary is the outcome of a backup.
type Summary struct {
	Manifest *archive.Manifest
	// Changed counts the keys that this run has stored or removed.
	Changed uint64
	// Hints counts the hints that were pending at the start. They are not copied.
	Hints int64
}

// backupRun is one call of Backup.
type backupRun struct {
	Job
	allowPartial      bool
	writer            *archive.Writer
	changed, unmerged atomic.Uint64
	partial           atomic.Bool
}

// Backup adds a restore point to the archive.
func (j Job) Backup(ctx context.Context, o Options) (Summary, error) {
	catalog, err := j.catalog(ctx)
	if err != nil {
		return Summary{}, err
	}
	for _, name := range catalog.Restoring {
		j.Meter.Warnf("keyspace %s is being restored and cannot be backed up", name)
	}
	if catalog.Keyspaces, err = selectKeyspaces(catalog.Keyspaces, o.Keyspaces); err != nil {
		return Summary{}, err
	}
	r := &backupRun{Job: j, allowPartial: o.AllowPartial}
	if r.writer, err = j.Archive.Begin(ctx, catalog, o.Full, j.Meter.Warnf); err != nil {
		return Summary{}, err
	}
	if err := r.copyModules(ctx, catalog.Keyspaces); err != nil {
		return Summary{}, err
	}
	if err := r.copyKeyspaces(ctx, catalog); err != nil {
		return Summary{}, err
	}
	m, err := r.writer.Finish(ctx, r.partial.Load())
	if err != nil {
		return Summary{}, err
	}
	if n := r.unmerged.Load(); n > 0 {
		j.Meter.Warnf("%d keys could not be merged exactly, and are stored with their siblings", n)
	}
	if m.Partial {
		j.Meter.Warnf("too few replicas answered: the point is partial and may lack acknowledged writes")
	} else if err := j.recordCompletion(ctx, m); err != nil {
		j.Meter.Warnf("the point is complete, but the cluster has not recorded its time: %v", err)
	}
	return Summary{Manifest: m, Changed: r.changed.Load(), Hints: catalog.Hints}, nil
}

func (j Job) catalog(ctx context.Context) (c schema.BackupCatalog, err error) {
	err = j.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("backup")}, nil, &c)
	if hasCode(err, problem.NotFound) || err == nil && c.Protocol != schema.BackupProtocol {
		return c, errors.New("the endpoint does not support this version of backup and restore; use the same release for the nodes and the command")
	}
	return c, err
}

func hasCode(err error, code problem.Code) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == string(code)
}

func hasKeyspace(all []schema.BackupKeyspace, name string) bool {
	return slices.ContainsFunc(all, func(k schema.BackupKeyspace) bool { return k.Name == name })
}

// selectKeyspaces returns the named keyspaces, or all if there are no names.
func selectKeyspaces(all []schema.BackupKeyspace, names []string) ([]schema.BackupKeyspace, error) {
	for _, name := range names {
		if !hasKeyspace(all, name) {
			return nil, fmt.Errorf("there is no keyspace %q", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(k schema.BackupKeyspace) bool {
		return len(names) > 0 && !slices.Contains(names, k.Name)
	}), nil
}

func (r *backupRun) copyModules(ctx context.Context, keyspaces []schema.BackupKeyspace) error {
	copied := make(map[string]bool)
	for _, k := range keyspaces {
		if k.Resolver == nil || copied[k.Resolver.SHA256] || r.writer.Base.HasModule(k.Resolver.SHA256) {
			continue
		}
		sha := k.Resolver.SHA256
		var module schema.BackupModule
		req := client.Request{Method: "GET", Path: client.Path("backup", k.Name, "resolver"), Query: url.Values{"sha256": {sha}}}
		if err := r.Client.JSONIdempotent(ctx, req, nil, &module); err != nil {
			return fmt.Errorf("resolver of keyspace %s: %w", k.Name, err)
		}
		if err := r.writer.AddModule(ctx, sha, module); err != nil {
			return err
		}
		copied[sha] = true
	}
	return nil
}

// partitionWork estimates the work for one partition of a keyspace, in keys.
func partitionWork(k schema.BackupKeyspace, partitions int) int64 {
	const requestCost = 50
	return int64(k.Keys)/int64(partitions) + requestCost
}

func (r *backupRun) copyKeyspaces(ctx context.Context, c schema.BackupCatalog) error {
	var total int64
	for _, k := range c.Keyspaces {
		total += partitionWork(k, c.Partitions) * int64(c.Partitions)
	}
	r.Meter.Start(total)
	for _, k := range c.Keyspaces {
		err := forEachPartition(ctx, 0, c.Partitions, func(ctx context.Context, p int) error {
			defer r.Meter.Add(0, partitionWork(k, c.Partitions))
			return r.copyTree(ctx, k, p)
		})
		switch {
		case hasCode(err, problem.QuorumUnmet):
			return fmt.Errorf("keyspace %s: %w; --allow-partial copies what is available", k.Name, err)
		case errors.Is(err, archive.ErrDamaged):
			return fmt.Errorf("keyspace %s: %w; --full starts a new chain", k.Name, err)
		case err != nil:
			return fmt.Errorf("keyspace %s: %w", k.Name, err)
		}
	}
	return nil
}

// forEachPartition calls f concurrently for the partitions in [first, end), until one fails.
func forEachPartition(ctx context.Context, first, end int, f func(context.Context, int) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for p := first; p < end && groupCtx.Err() == nil; p++ {
		group.Go(func() error {
			if err := f(groupCtx, p); err != nil {
				return fmt.Errorf("partition %d: %w", p, err)
			}
			return nil
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

func (j Job) recordCompletion(ctx context.Context, m *archive.Manifest) error {
	c := schema.BackupCompletion{Time: m.Time}
	for _, k := range m.Keyspaces {
		c.KeyspaceIDs = append(c.KeyspaceIDs, k.ID)
	}
	return j.Client.JSONIdempotent(ctx, client.Request{Method: "POST", Path: client.Path("backup")}, c, nil)
}
