package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/storage/store"
)

const (
	checkInterval = 500 * time.Millisecond
	// saveInterval bounds how much a crash extends the retention.
	saveInterval = time.Minute
	// reclaimDelay gives compactions time to free the space of one keyspace before the next is purged.
	reclaimDelay = 10 * time.Second
	// agesName is the name under which the disk stores trashCollector.ages, as JSON.
	agesName = "trash-ages-v1"
)

// Metadata is the node's copy of the cluster metadata.
type Metadata interface {
	View() *cluster.View
	Evict(ctx context.Context, t cluster.Trashed, reason string) (bool, error)
	FinishUndeletes(ctx context.Context) error
}

// Disk is the node's store.
type Disk interface {
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, value []byte) error
	Space() store.SpaceStats
	HasCopies(keyspace uint64) bool
}

// TrashOptions configure RunTrash. All fields are required.
type TrashOptions struct {
	Self      string
	Retention time.Duration
	Metadata  Metadata
	Disk      Disk
	Logger    *slog.Logger
}

type trashCollector struct {
	opts TrashOptions
	// ages has, by ageKey, how long each keyspace has been in the trash while this node was running. Each
	// check adds checkInterval, so neither downtime nor a wrong clock shortens the retention.
	ages map[string]time.Duration
	// unsaved is the time that has been added to ages since they were last stored.
	unsaved time.Duration
	// reclaiming is the time left until another keyspace may be purged for space; see reclaimDelay.
	reclaiming time.Duration
}

// RunTrash maintains the trash until ctx ends.
func RunTrash(ctx context.Context, o TrashOptions, j *jobs.Job) {
	c := &trashCollector{opts: o}
	c.load()
	defer c.save()
	failing := false
	for jobs.Pause(ctx, checkInterval) {
		c.reclaiming = max(0, c.reclaiming-checkInterval)
		trash := o.Metadata.View().Trash()
		if len(trash) == 0 {
			continue
		}
		j.Work(func() {
			c.addRunningTime(trash)
			err := errors.Join(c.expire(ctx, trash), c.makeRoom(ctx, trash), o.Metadata.FinishUndeletes(ctx))
			if err != nil && !failing && ctx.Err() == nil {
				o.Logger.Warn("failed to purge or undelete a keyspace; retrying", "err", err)
			}
			failing = err != nil
		})
	}
}

func ageKey(t cluster.Trashed) string { return fmt.Sprintf("%s/%d/%d", t.Name, t.Generation, t.Drop) }

// addRunningTime makes each keyspace in the trash older by one interval. Counting intervals instead of reading the
// clock keeps downtime and clock jumps from purging a keyspace early.
func (c *trashCollector) addRunningTime(trash []cluster.Trashed) {
	ages := make(map[string]time.Duration, len(trash))
	for _, t := range trash {
		key := ageKey(t)
		ages[key] = c.ages[key] + checkInterval
	}
	c.ages = ages
	c.unsaved += checkInterval
	if c.unsaved >= saveInterval {
		c.save()
	}
}

func (c *trashCollector) expire(ctx context.Context, trash []cluster.Trashed) error {
	for _, t := range trash {
		if t.Restoring || t.Held || c.ages[ageKey(t)] <= c.opts.Retention {
			continue
		}
		if err := c.purge(ctx, t, fmt.Sprintf("after trash_retention (%s)", c.opts.Retention)); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom purges the oldest keyspace in the trash that has data on this disk, if free space is
// below 1.25 times the watermark at which writes are refused. With this margin, the space is
// normally freed before a write fails.
func (c *trashCollector) makeRoom(ctx context.Context, trash []cluster.Trashed) error {
	space := c.opts.Disk.Space()
	if !space.Guarded || space.Free >= space.Watermark+space.Watermark/4 || c.reclaiming > 0 {
		return nil
	}
	i := slices.IndexFunc(trash, func(t cluster.Trashed) bool { return !t.Restoring && !t.Held && c.opts.Disk.HasCopies(t.ID()) })
	if i < 0 {
		return nil
	}
	return c.purge(ctx, trash[i], fmt.Sprintf("because node %s was short of disk space", c.opts.Self))
}

func (c *trashCollector) purge(ctx context.Context, t cluster.Trashed, reason string) error {
	frees := c.opts.Disk.HasCopies(t.ID())
	purged, err := c.opts.Metadata.Evict(ctx, t, reason)
	if err != nil {
		return fmt.Errorf("purge keyspace %s: %w", t.Name, err)
	}
	if frees {
		c.reclaiming = reclaimDelay
	}
	if purged {
		c.opts.Logger.Warn("keyspace purged from the trash", "keyspace", t.Name, "generation", t.Generation, "reason", reason)
	}
	return nil
}

func (c *trashCollector) load() {
	b, found, err := c.opts.Disk.Meta(agesName)
	if found && err == nil {
		err = json.Unmarshal(b, &c.ages)
	}
	if err != nil {
		c.opts.Logger.Warn("failed to read the age of the trash; its retention starts again", "err", err)
	}
}

func (c *trashCollector) save() {
	if c.unsaved == 0 {
		return
	}
	c.unsaved = 0
	b, err := json.Marshal(c.ages)
	if err == nil {
		err = c.opts.Disk.PutMeta(agesName, b)
	}
	if err != nil {
		c.opts.Logger.Warn("failed to store the age of the trash", "err", err)
	}
}
