package repair

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/ring"
	"dynamo/node/store"
)

const (
	// checkEvery is the pause between two looks at whether the trees are in doubt.
	checkEvery = time.Second
	// readEvery is in what time all copies are read from the disk once, whatever is known of them. Requests do not read those that are
	// in memory, and a bad spot would be found only when the others are gone as well.
	readEvery = 7 * 24 * time.Hour
)

// Checker is the part of the disk that makes trees anew.
type Checker interface {
	TreesInDoubt() (upTo uint64, doubted bool)
	Trees() []store.TreeID
	CheckTree(ctx context.Context, id store.TreeID, pace func(bytes int)) (store.TreeCheck, error)
	TreesChecked(upTo uint64) error
}

// runCheck reads all copies and compares them with their trees whenever there is a doubt: after a boot
// that was no clean one, after a change of format, after a read that found something wrong. Without a doubt it reads one partition
// after the other, all of them in readEvery, to find the copies that a disk has spoilt.
func (r *Repairer) runCheck(j *jobs.Job) {
	t := time.NewTicker(checkEvery)
	defer t.Stop()
	read := r.o.Now()
	for {
		now := r.o.Now()
		if due := dueToRead(read, now, r.o.View().Ring.Q(), ring.Hash("", []byte(r.o.Self))); len(due) > 0 {
			j.Work(func() { r.readPartitions(due) })
		}
		read = now
		if upTo, doubted := r.o.Checker.TreesInDoubt(); doubted {
			j.Work(func() { r.checkTrees(upTo) })
		}
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// dueToRead returns the partitions whose turn came after since and up to now. It follows from the clock alone, so that a restart forgets
// nothing; offset keeps the nodes from reading the same partition at the same time.
func dueToRead(since, now time.Time, q int, offset uint64) []ring.Partition {
	each := int64(readEvery) / int64(q)
	from, to := since.UnixNano()/each, now.UnixNano()/each
	var due []ring.Partition
	for turn := max(from, to-int64(q)) + 1; turn <= to; turn++ {
		due = append(due, ring.Partition((uint64(turn)+offset)%uint64(q)))
	}
	return due
}

// readPartitions checks all trees of some partitions.
func (r *Repairer) readPartitions(due []ring.Partition) {
	sum, err := r.checkAll(slices.DeleteFunc(r.o.Checker.Trees(), func(id store.TreeID) bool { return !slices.Contains(due, id.Partition) }))
	if r.ctx.Err() != nil {
		return
	}
	if err != nil || len(sum.Corrupt)+sum.Entries+sum.Stray+sum.Branches > 0 {
		r.o.Logger.Warn("reading all copies of some partitions found errors", "partitions", due, "copies", sum.Copies, "corrupt", len(sum.Corrupt),
			"entries_mended", sum.Entries, "entries_stray", sum.Stray, "branches_mended", sum.Branches, "err", err)
	}
}

func (r *Repairer) checkTrees(upTo uint64) {
	began := r.o.Now()
	sum, err := r.checkAll(r.o.Checker.Trees())
	if r.ctx.Err() != nil {
		return
	}
	if err == nil {
		err = r.o.Checker.TreesChecked(upTo)
	}
	r.o.Logger.Info("hash trees checked", "copies", sum.Copies, "bytes", sum.Bytes, "entries_mended", sum.Entries,
		"entries_stray", sum.Stray, "branches_mended", sum.Branches, "corrupt", len(sum.Corrupt), "took", r.o.Now().Sub(began), "err", err)
	if err != nil {
		// Whatever it is will not be gone in a second.
		select {
		case <-r.ctx.Done():
		case <-time.After(time.Minute):
		}
	}
}

// checkAll checks trees one after the other and adds up what was found.
func (r *Repairer) checkAll(ids []store.TreeID) (sum store.TreeCheck, err error) {
	var errs []error
	pace := func(bytes int) { _ = r.throttle.Wait(r.ctx, bytes) } // an ended context ends the check too
	for _, id := range ids {
		c, err := r.o.Checker.CheckTree(r.ctx, id, pace)
		if errors.Is(err, store.ErrCorrupt) {
			c, err = r.o.Checker.CheckTree(r.ctx, id, pace) // a second failure makes the store repair the table
		}
		if r.ctx.Err() != nil {
			return sum, r.ctx.Err()
		}
		errs = append(errs, err)
		for _, ref := range c.Damaged {
			r.o.OnDamaged(ref)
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
