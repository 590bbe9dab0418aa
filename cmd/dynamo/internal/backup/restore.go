package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/node/causal"
	"dynamo/node/ring"
	"dynamo/node/schema"
)

// RestoreOptions configure a restore.
type RestoreOptions struct {
	// At is the id of a point, a time, or empty for the last complete point.
	At string
	// Keyspaces names the keyspaces to restore. Empty means all.
	Keyspaces   []string
	Prefix, Key string
	// As, if set, is the name under which the keyspace is restored. Exactly one keyspace must be
	// selected.
	As string
	// Missing restores only the keys that have no value now, and Replace overwrites current values.
	// Both use ordinary writes, so the keyspace may be in use.
	Missing, Replace bool
	// TTL, if not nil, is the new lifetime of the values that have an expiry time; 0 means that they
	// never expire. If it is nil, their expiry times are kept.
	TTL *time.Duration
}

// RestoreSummary is the outcome of a restore.
type RestoreSummary struct {
	Point     string             `json:"point"`
	Keyspaces []RestoredKeyspace `json:"keyspaces"`
}

// RestoredKeyspace counts the keys that one run has restored into a keyspace.
type RestoredKeyspace struct {
	Name string `json:"name"`
	bulk.Counts
}

// restoreRun is one call of Restore.
type restoreRun struct {
	Job
	opts       RestoreOptions
	snapshot   *archive.Snapshot
	partitions int
	summary    RestoreSummary
}

// Restore brings a point into the cluster.
func (j Job) Restore(ctx context.Context, o RestoreOptions) (RestoreSummary, error) {
	point, err := j.findPoint(o.At, o.Keyspaces)
	if err != nil {
		return RestoreSummary{}, err
	}
	r := &restoreRun{Job: j, opts: o, summary: RestoreSummary{Point: point.ID}}
	if r.snapshot, err = j.Archive.Snapshot(ctx, point); err != nil {
		return r.summary, err
	}
	r.partitions = point.Manifest.Partitions
	keyspaces, err := r.selectSources(ctx, point.Manifest)
	if err != nil {
		return r.summary, fmt.Errorf("restore point %s: %w", point.ID, err)
	}
	j.warnAbout(point, o)
	catalog, err := j.catalog(ctx)
	if err != nil {
		return r.summary, err
	}
	if err := r.checkFormat(ctx, keyspaces); err != nil {
		return r.summary, err
	}
	if o.Missing || o.Replace {
		err = r.restoreByWrites(ctx, keyspaces, catalog)
	} else {
		err = r.restoreExactly(ctx, keyspaces)
	}
	return r.summary, err
}

// findPoint returns the restore point that at selects (see RestoreOptions.At). If the newest
// matching point is damaged, it fails instead of choosing an earlier one, which would silently
// restore older data.
func (j Job) findPoint(at string, keyspaces []string) (*archive.Point, error) {
	points := j.Archive.Points()
	if i := slices.IndexFunc(points, func(p *archive.Point) bool { return p.ID == at }); i >= 0 {
		return points[i], nil
	}
	limit, err := time.Parse(time.RFC3339, at)
	if at != "" && err != nil {
		return nil, fmt.Errorf(`--at %q is neither a restore point (see "dynamo backup list") nor a time such as 2027-01-31T18:00:00Z`, at)
	}
	for _, p := range slices.Backward(points) {
		if !p.Finished {
			continue
		}
		if m := p.Manifest; m != nil {
			if _, err := selectKeyspaces(m.Keyspaces, keyspaces); err != nil || m.Partial || at != "" && m.Time.After(limit) {
				continue
			}
		}
		if p.Err != nil {
			return nil, fmt.Errorf("%w; select an earlier point with --at", p.Err)
		}
		return p, nil
	}
	if len(keyspaces) > 0 {
		return nil, fmt.Errorf(`found no complete restore point with the keyspaces %q; see "dynamo backup list"`, keyspaces)
	}
	return nil, errors.New(`found no complete restore point; see "dynamo backup list"`)
}

func (j Job) warnAbout(point *archive.Point, o RestoreOptions) {
	if point.Manifest.Partial {
		j.Meter.Warnf("restore point %s is partial and may lack acknowledged writes", point.ID)
	}
	if len(o.Keyspaces) > 0 || o.At != "" {
		return
	}
	known := slices.Clone(point.Manifest.Keyspaces)
	for _, p := range j.Archive.Points() {
		if !p.Complete() {
			continue
		}
		for _, k := range p.Manifest.Keyspaces {
			if !hasKeyspace(known, k.Name) {
				known = append(known, k)
				j.Meter.Warnf("keyspace %s is only in earlier points; --keyspace %[1]s restores it", k.Name)
			}
		}
	}
}

// selectSources returns the keyspaces to restore. With --key or --prefix, it leaves out those
// without a matching key.
func (r *restoreRun) selectSources(ctx context.Context, m *archive.Manifest) (sources []schema.BackupKeyspace, err error) {
	keyspaces, err := selectKeyspaces(m.Keyspaces, r.opts.Keyspaces)
	if err != nil {
		return nil, err
	}
	for _, k := range keyspaces {
		found := r.filter() == nil
		for p, end := r.partitionRange(k); p < end && !found; p++ {
			id := archive.TreeID{Keyspace: k.Name, Partition: p}
			if err := r.snapshot.Hashes(ctx, id, r.filter(), func([]byte, causal.Hash) { found = true }); err != nil {
				return nil, err
			}
		}
		if found {
			sources = append(sources, k)
		}
	}
	switch {
	case len(sources) == 0 && r.filter() != nil:
		return nil, fmt.Errorf("no key matches %.100q", cmp.Or(r.opts.Key, r.opts.Prefix))
	case r.opts.As != "" && len(sources) != 1:
		return nil, errors.New("--as needs exactly one keyspace; select it with --keyspace")
	}
	return sources, nil
}

// filter returns the test for selected keys, or nil if all are selected.
func (r *restoreRun) filter() func([]byte) bool {
	switch {
	case r.opts.Key != "":
		return func(key []byte) bool { return string(key) == r.opts.Key }
	case r.opts.Prefix != "":
		return func(key []byte) bool { return bytes.HasPrefix(key, []byte(r.opts.Prefix)) }
	}
	return nil
}

// partitionRange returns the partitions of the backup that can hold selected keys.
func (r *restoreRun) partitionRange(k schema.BackupKeyspace) (first, end int) {
	if r.opts.Key == "" {
		return 0, r.partitions
	}
	p := int(ring.PartitionOf(ring.Hash(k.Name, []byte(r.opts.Key)), r.partitions))
	return p, p + 1
}

// work estimates the work for the selected partitions of a keyspace, starting at next.
func (r *restoreRun) work(k schema.BackupKeyspace, next int) int64 {
	first, end := r.partitionRange(k)
	return int64(end-max(first, next)) * partitionWork(k, r.partitions)
}

// readPartition calls visit with batches of the selected objects.
func (r *restoreRun) readPartition(ctx context.Context, k schema.BackupKeyspace, p int, visit func([]archive.Entry) error) error {
	defer r.Meter.Add(0, partitionWork(k, r.partitions))
	return r.snapshot.Objects(ctx, archive.TreeID{Keyspace: k.Name, Partition: p}, r.filter(), visit)
}

func (r *restoreRun) target(k schema.BackupKeyspace) string { return cmp.Or(r.opts.As, k.Name) }

// restoreID identifies the restore of a keyspace to the cluster. Runs that restore the same keys
// from the same point get the same ID, so a later run can resume an interrupted one.
func (r *restoreRun) restoreID(k schema.BackupKeyspace) string {
	id := r.summary.Point + "/" + k.Name
	if r.filter() != nil {
		id += fmt.Sprintf("/%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q", r.opts.Key, r.opts.Prefix)))
	}
	if r.opts.Missing || r.opts.Replace {
		id += "/writes"
	}
	return id
}

func (r *restoreRun) step(ctx context.Context, k schema.BackupKeyspace, req schema.RestoreRequest) (status schema.RestoreStatus, err error) {
	if req.ID = r.restoreID(k); req.Step == schema.RestoreBegin {
		req.Keyspace = &k
		if req.Module, err = r.snapshot.Module(ctx, k); err != nil {
			return status, err
		}
	}
	err = r.Client.JSONIdempotent(ctx, client.Request{Method: "POST", Path: client.Path("restore", r.target(k)), Sequential: req.Step == schema.RestoreBegin}, req, &status)
	if status.Warning != "" {
		r.Meter.Warnf("%s", status.Warning)
	}
	return status, err
}
