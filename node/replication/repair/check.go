package repair

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/ring"
	"dynamo/node/storage/store"
)

const (
	// checkPollInterval is how often runCheck looks for work.
	checkPollInterval = time.Second
	// scrubPeriod is the time in which all objects are read from disk once. Requests for cached
	// objects do not touch the disk, so corruption could otherwise go unnoticed until the other
	// replicas have failed too.
	scrubPeriod = 7 * 24 * time.Hour
)

// Checker verifies and rebuilds the store's hash trees.
type Checker interface {
	// TreesInDoubt reports whether all trees need CheckTree, as after an unclean shutdown.
	TreesInDoubt() (upTo uint64, needsCheck bool)
	Trees() []store.TreeID
	CheckTree(ctx context.Context, id store.TreeID, pace func(bytes int)) (store.TreeCheck, error)
	// TreesChecked records that the checks succeeded. upTo is the result of TreesInDoubt.
	TreesChecked(upTo uint64) error
}

// runCheck verifies all objects against their trees after an unclean shutdown, a format change or a
// read that found an inconsistency. It also scrubs each partition once per scrubPeriod.
func (r *Repairer) runCheck(j *jobs.Job) {
	t := time.NewTicker(checkPollInterval)
	defer t.Stop()
	scrubbedUntil := r.opts.Now()
	for {
		now := r.opts.Now()
		if due := partitionsToScrub(scrubbedUntil, now, r.opts.View().Ring.Q(), ring.Hash("", []byte(r.opts.Self))); len(due) > 0 {
			j.Work(func() { r.scrubPartitions(due) })
		}
		scrubbedUntil = now
		if upTo, needsCheck := r.opts.Checker.TreesInDoubt(); needsCheck {
			j.Work(func() { r.checkTrees(upTo) })
		}
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// partitionsToScrub returns the partitions scheduled in (since, now]. The schedule depends only on
// the clock, so it survives restarts. offset staggers the nodes.
func partitionsToScrub(since, now time.Time, q int, offset uint64) []ring.Partition {
	// Time is divided into turns, and each turn belongs to one partition.
	turnNs := int64(scrubPeriod) / int64(q)
	from, to := since.UnixNano()/turnNs, now.UnixNano()/turnNs
	var due []ring.Partition
	for turn := max(from, to-int64(q)) + 1; turn <= to; turn++ {
		due = append(due, ring.Partition((uint64(turn)+offset)%uint64(q)))
	}
	return due
}

// scrubPartitions checks all trees of the given partitions.
func (r *Repairer) scrubPartitions(due []ring.Partition) {
	sum, err := r.checkAll(slices.DeleteFunc(r.opts.Checker.Trees(), func(id store.TreeID) bool { return !slices.Contains(due, id.Partition) }))
	if r.ctx.Err() != nil {
		return
	}
	if err != nil || len(sum.Corrupt)+sum.Entries+sum.Stray+sum.Branches > 0 {
		r.opts.Logger.Warn("disk scrub found errors", "partitions", due, "copies", sum.Copies, "corrupt", len(sum.Corrupt),
			"entries_mended", sum.Entries, "entries_stray", sum.Stray, "branches_mended", sum.Branches, "err", err)
	}
}

func (r *Repairer) checkTrees(upTo uint64) {
	began := r.opts.Now()
	sum, err := r.checkAll(r.opts.Checker.Trees())
	if r.ctx.Err() != nil {
		return
	}
	if err == nil {
		err = r.opts.Checker.TreesChecked(upTo)
	}
	r.opts.Logger.Info("hash trees checked", "copies", sum.Copies, "bytes", sum.Bytes, "entries_mended", sum.Entries,
		"entries_stray", sum.Stray, "branches_mended", sum.Branches, "corrupt", len(sum.Corrupt), "took", r.opts.Now().Sub(began), "err", err)
	if err != nil {
		// The error is unlikely to clear quickly.
		jobs.Pause(r.ctx, time.Minute)
	}
}

// checkAll checks the trees sequentially and sums the results.
func (r *Repairer) checkAll(ids []store.TreeID) (sum store.TreeCheck, err error) {
	var errs []error
	pace := func(bytes int) { _ = r.throttle.Wait(r.ctx, bytes) } // CheckTree notices cancellation itself
	for _, id := range ids {
		c, err := r.opts.Checker.CheckTree(r.ctx, id, pace)
		if errors.Is(err, store.ErrCorrupt) {
			c, err = r.opts.Checker.CheckTree(r.ctx, id, pace) // a second failure makes the store repair the table
		}
		if r.ctx.Err() != nil {
			return sum, r.ctx.Err()
		}
		errs = append(errs, err)
		for _, ref := range c.Damaged {
			r.opts.OnDamaged(ref)
		}
		sum.Copies += c.Copies
		sum.Bytes += c.Bytes
		sum.Entries += c.Entries
		sum.Stray += c.Stray
		sum.Branches += c.Branches
		sum.Corrupt = append(sum.Corrupt, c.Corrupt...)
	}
	return sum, errors.Join(errs...)
}
