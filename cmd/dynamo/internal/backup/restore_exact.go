package backup

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

// progressInterval is how often an exact restore records its progress in the cluster.
const progressInterval = 2 * time.Second

// restoreExactly loads the backup's objects unchanged into absent or empty keyspaces.
//
// It checks all keyspaces before it changes any, and marks all as being restored before it loads
// any. An interrupted run therefore always leaves a marked keyspace. That tells the next run to skip
// the finished keyspaces instead of rejecting them as not empty.
func (r *restoreRun) restoreExactly(ctx context.Context, keyspaces []schema.BackupKeyspace) (err error) {
	statuses := make([]schema.RestoreStatus, len(keyspaces))
	for i, k := range keyspaces {
		if statuses[i], err = r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreCheck}); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(statuses, func(s schema.RestoreStatus) bool { return s.InProgress }) {
		r.Meter.Printf("resuming the restore of point %s", r.summary.Point)
	} else if i := slices.IndexFunc(statuses, func(s schema.RestoreStatus) bool { return s.Finished }); i >= 0 {
		return fmt.Errorf("keyspace %s is not empty: it has already been restored from this point; use --missing, --replace or --as", r.target(keyspaces[i]))
	}

	var total int64
	for i, k := range keyspaces {
		if statuses[i].Finished {
			r.Meter.Printf("skipping keyspace %s, which an earlier run has restored", r.target(k))
			continue
		}
		if statuses[i], err = r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreBegin}); err != nil {
			return fmt.Errorf("keyspace %s: %w", r.target(k), err)
		}
		total += r.work(k, statuses[i].NextPartition)
	}
	r.Meter.Start(total)
	for i, k := range keyspaces {
		if statuses[i].Finished {
			continue
		}
		if err := r.load(ctx, k, statuses[i]); err != nil {
			return fmt.Errorf("keyspace %s: %w; unfinished keyspaces answer 503 until you repeat the command or delete them", r.target(k), err)
		}
	}
	return nil
}

func (r *restoreRun) load(ctx context.Context, k schema.BackupKeyspace, status schema.RestoreStatus) error {
	first, end := r.partitionRange(k)
	first = max(first, status.NextPartition)
	mark := watermark{next: first, done: make(map[int]bool), reported: time.Now()}
	var written atomic.Int64
	err := forEachPartition(ctx, first, end, func(ctx context.Context, p int) error {
		err := r.readPartition(ctx, k, p, func(entries []archive.Entry) error {
			_, err := r.Client.DoIdempotent(ctx, client.Request{
				Method: "POST", Path: client.Path("restore", r.target(k), "objects"), Query: url.Values{"id": {r.restoreID(k)}},
				Body: (&wire.ObjectsPut{KeyspaceID: status.KeyspaceID, Entries: entries}).AppendTo(nil),
			})
			written.Add(int64(len(entries)))
			r.Meter.Add(len(entries), 0)
			return err
		})
		if err != nil {
			return err
		}
		if next, due := mark.finish(p); due {
			_, err = r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreProgress, NextPartition: next})
		}
		return err
	})
	if err != nil {
		return err
	}
	if _, err := r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreFinish}); err != nil {
		return err
	}
	r.summary.Keyspaces = append(r.summary.Keyspaces, RestoredKeyspace{r.target(k), bulk.Counts{Written: written.Load()}})
	return nil
}

// watermark tracks the first unfinished partition while partitions finish out of order.
type watermark struct {
	mu       sync.Mutex
	next     int
	done     map[int]bool
	reported time.Time
}

// finish marks a partition as done. It returns the first unfinished partition, and whether it is
// time to report that progress to the cluster.
func (w *watermark) finish(partition int) (next int, due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.done[partition] = true; w.done[w.next]; w.next++ {
		delete(w.done, w.next)
	}
	if due = time.Since(w.reported) >= progressInterval; due {
		w.reported = time.Now()
	}
	return w.next, due
}
