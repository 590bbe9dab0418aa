package assembly

import (
	"cmp"
	"context"
	"errors"
	"time"

	"dynamo/node/assembly/budget"
	"dynamo/node/assembly/reconcile"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster/admission"
	"dynamo/node/cluster/diskwatch"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/clock"
	"dynamo/node/replication/horizon"
	"dynamo/node/storage/store"
)

func (n *Node) openStore() error {
	s, err := admission.OpenStore(n.storeOptions(), n.opts.Now)
	if err != nil {
		return err
	}
	n.store, n.opened = s, n.opts.Now()
	n.disk = &diskwatch.Monitor{Self: n.opts.ID, Disk: s, Logger: n.log}
	n.counter = reporting.NewCounter(s, n.opts.Now)
	n.onClose(func(context.Context) error { return s.Close() })
	id := s.Identity()
	n.log.Info("disk opened", "dir", n.self.Data, "disk", id.Node, "incarnation", id.Incarnation, "boot", id.Boot, "clean", s.CleanBoot())
	return nil
}

// resumeClocks continues the clocks of the previous run, and has them saved for the next one.
func (n *Node) resumeClocks() error {
	n.clock.Resume(n.store.SavedTrustedMs())
	n.saveClocksOnce() // before the store records any time
	n.onClose(func(context.Context) error {
		n.saveClocksOnce()
		return nil
	})
	return nil
}

// saveClocks saves the clocks regularly, for a restart after a crash.
func (n *Node) saveClocks(j *jobs.Job) {
	select {
	case <-n.clocksRead:
	case <-n.ctx.Done():
		return
	}
	for {
		j.Work(n.saveClocksOnce)
		if !jobs.Pause(n.ctx, clock.CheckpointInterval) {
			return
		}
	}
}

func (n *Node) saveClocksOnce() {
	err := n.store.SaveClock(n.clock.TrustedMs())
	if err != nil && !errors.Is(err, store.ErrFailed) { // a failed store has reported its error
		n.log.Warn("failed to save the clock", "err", err)
	}
}

func (n *Node) storeOptions() store.Options {
	limits := n.opts.Cluster.Limits
	o := store.Options{
		Dir:           n.self.Data,
		FS:            n.opts.FS,
		Logger:        n.log,
		Rand:          n.opts.Rand,
		Now:           n.opts.Now,
		OnFatal:       n.reportFatal,
		OnCorrupt:     n.onCorrupt,
		HintMaxBytes:  limits.HintMaxBytes,
		HistoryBytes:  limits.HistoryBytes,
		HistoryAge:    limits.SettleAfter,
		MinReceiptAge: n.opts.MinReceiptAge,
		CacheBytes:    n.memory.BlockCacheBytes,
		HotBytes:      n.memory.MinRecordCacheBytes,
		SummaryBytes:  cmp.Or(n.opts.SummaryBytes, n.memory.SummaryBytes),
		ExpiryBytes:   n.memory.ExpiryBytes,
		MemTableBytes: n.memory.MemTableBytes,
		Files:         budget.OpenTables(n.opts.Files),
		OnlyCopy:      len(n.opts.Cluster.Nodes) == 1 && n.opts.Cluster.Nodes[0].ID == n.opts.ID,
		Space:         store.SpaceLimits{MinFreeBytes: limits.MinFreeBytes, MinFreePercent: limits.MinFreePercent},
	}
	o.ChangeBufferBytes = n.memory.ChangeBufferBytes
	o.VerifySummaries = n.opts.VerifySummaries
	// Only the job that trims the history calls these, and it starts after n.horizon is set.
	o.MemberAbsent = func() bool { return len(n.horizon.Absent()) > 0 }
	o.BeforeReceiptLoss = func(keyspaces []uint64, age time.Duration) error {
		return n.horizon.ReportReceiptLoss(n.ctx, keyspaces, age)
	}
	if n.opts.ResetUnusable {
		o.SetAside = "db.unusable-" + n.opts.Now().UTC().Format("20060102T150405Z")
	}
	return o
}

func (n *Node) openHorizon() error {
	n.horizon = horizon.New(horizon.Options{
		Self:        n.opts.ID,
		SettleAfter: n.opts.Cluster.Limits.SettleAfter,
		Members:     n.state,
		Store:       n.store,
		ClusterNow:  n.clock.Now,
		Logger:      n.log,
	})
	return nil
}

// checkWritable returns an error if the store is stalled or lacks space for a write.
func (n *Node) checkWritable(bytes int) error {
	if err := n.store.CheckSpace(bytes); err != nil { // first, because a full disk also stalls
		return err
	}
	return n.store.Stalled()
}

func (n *Node) maintainTrash(j *jobs.Job) {
	reconcile.RunTrash(n.ctx, reconcile.TrashOptions{
		Self:      n.opts.ID,
		Retention: n.opts.Cluster.Limits.TrashRetention,
		Metadata:  n.state,
		Disk:      n.store,
		Logger:    n.log,
	}, j)
}
