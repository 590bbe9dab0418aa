package node

import (
	"context"

	"dynamo/node/census"
	"dynamo/node/internal/admit"
	"dynamo/node/internal/budget"
	"dynamo/node/internal/trash"
	"dynamo/node/jobs"
	"dynamo/node/store"
)

func (n *Node) openStore() error {
	s, err := admit.OpenStore(n.storeOptions(), n.o.Now)
	if err != nil {
		return err
	}
	n.store, n.opened = s, n.o.Now()
	n.counter = census.New(s, n.o.Now)
	n.onClose(func(context.Context) error { return s.Close() })
	id := s.Identity()
	n.log.Info("disk opened", "dir", n.self.Data, "disk", id.Node, "incarnation", id.Incarnation, "boot", id.Boot, "clean", s.CleanBoot())
	return nil
}

func (n *Node) storeOptions() store.Options {
	limits := n.o.Cluster.Limits
	o := store.Options{
		Dir:           n.self.Data,
		FS:            n.o.FS,
		Logger:        n.log,
		Rand:          n.o.Rand,
		Now:           n.localClock.Now,
		OnFatal:       n.die,
		OnCorrupt:     n.onCorrupt,
		AdoptFormat3:  func() error { return n.format.Adopt() }, // n.format is set after the store opens
		HintMaxBytes:  limits.HintMaxBytes,
		HistoryBytes:  limits.HistoryBytes,
		HistoryAge:    limits.SettleAfter,
		CacheBytes:    budget.CacheBytes(n.o.MemoryBytes),
		HotBytes:      budget.CacheBytes(n.o.MemoryBytes),
		MemTableBytes: budget.MemTableBytes(n.o.MemoryBytes),
		Files:         budget.OpenTables(n.o.Files),
		Space:         store.SpaceLimits{MinFreeBytes: limits.MinFreeBytes, MinFreePercent: limits.MinFreePercent},
	}
	if n.o.ResetUnusable {
		o.SetAside = "db.unusable-" + n.o.Now().UTC().Format("20060102T150405Z")
	}
	return o
}

// checkWritable returns an error if the store is stalled or lacks space for a write.
func (n *Node) checkWritable(bytes int) error {
	if err := n.store.Stalled(); err != nil {
		return err
	}
	return n.store.Room(bytes)
}

func (n *Node) maintainTrash(j *jobs.Job) {
	trash.Run(n.ctx, trash.Options{
		Self:      n.o.ID,
		Retention: n.o.Cluster.Limits.TrashRetention,
		Metadata:  n.state,
		Disk:      n.store,
		Logger:    n.log,
	}, j)
}
