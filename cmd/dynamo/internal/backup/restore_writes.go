package backup

import (
	"context"
	"fmt"
	"time"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/node/schema"
)

// clockTolerance is the clock skew allowed when the timestamp of a write is compared with the start
// time of an interrupted restore.
const clockTolerance = time.Second

// restoreByWrites stores the backup's values as new versions, with ordinary writes. Joining the
// backup's objects with live data would be unreliable: a key deleted since the backup would stay
// deleted if its tombstone still exists, but come back if the tombstone has been garbage collected.
func (r *restoreRun) restoreByWrites(ctx context.Context, keyspaces []schema.BackupKeyspace, catalog schema.BackupCatalog) error {
	var total int64
	for _, k := range keyspaces {
		total += r.work(k, 0)
		if hasKeyspace(catalog.Keyspaces, r.target(k)) {
			continue
		}
		// An exact restore of no keys creates the keyspace with its options and resolver.
		for _, step := range []schema.RestoreStep{schema.RestoreBegin, schema.RestoreFinish} {
			if _, err := r.step(ctx, k, schema.RestoreRequest{Step: step}); err != nil {
				return fmt.Errorf("create keyspace %s: %w", r.target(k), err)
			}
		}
	}
	r.Meter.Start(total)
	for _, k := range keyspaces {
		if err := r.writeKeyspace(ctx, k, catalog.Time); err != nil {
			return fmt.Errorf("keyspace %s: %w", r.target(k), err)
		}
	}
	return nil
}

func (r *restoreRun) writeKeyspace(ctx context.Context, k schema.BackupKeyspace, now time.Time) error {
	module, err := r.snapshot.Module(ctx, k)
	if err != nil {
		return err
	}
	reader, err := newValueReader(ctx, k, module, now, r.opts.TTL)
	if err != nil {
		return err
	}
	defer reader.close(ctx)
	w, err := bulk.NewWriter(ctx, r.Client, r.target(k), r.Meter)
	if err != nil {
		return err
	}
	status, err := r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreBeginWrites})
	if err != nil {
		return err
	}
	if w.OnlyMissing = r.opts.Missing; !status.InterruptedRun.IsZero() {
		w.InterruptedRun = status.InterruptedRun.Add(-clockTolerance)
	}

	first, end := r.partitionRange(k)
	err = forEachPartition(ctx, first, end, func(ctx context.Context, p int) error {
		return r.readPartition(ctx, k, p, func(entries []archive.Entry) error {
			var records []bulk.Record
			for _, e := range entries {
				switch values, err := reader.values(ctx, e); {
				case ctx.Err() != nil:
					return ctx.Err()
				case err != nil:
					w.Refuse(fmt.Errorf("key %.100q: %w", e.Key, err))
				case len(values) > 0: // a restore deletes nothing
					records = append(records, bulk.Record{Key: string(e.Key), Values: values})
				}
			}
			return w.Write(ctx, records)
		})
	})
	if err != nil {
		return err
	}
	if r.filter() != nil && w.Counts() == (bulk.Counts{}) {
		r.Meter.Warnf("keyspace %s: the selected keys are deleted or have expired in this restore point; --at selects an earlier one", k.Name)
	}
	r.summary.Keyspaces = append(r.summary.Keyspaces, RestoredKeyspace{r.target(k), w.Counts()})
	_, err = r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreFinishWrites})
	return err
}
