// Package reconcile brings a node in line with the cluster metadata. It deletes the data of purged
// keyspaces, and fetches, compiles and removes resolver modules. Start reading at [Reconciler.Run].
// [RunTrash] decides when a dropped keyspace is purged.
package reconcile

import (
	"context"
	"log/slog"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
)

const (
	// dropInterval is the pause between checks for data of purged keyspaces.
	dropInterval = 30 * time.Second
	// ancestorsRetryInterval is the pause between checks whether all members support ancestors,
	// while a keyspace is waiting to enable them.
	ancestorsRetryInterval = 2 * time.Second
	// moduleGCInterval is the pause between removals of unused resolver modules.
	moduleGCInterval = time.Hour
)

// Resolvers manages the modules of this node. Package versions describes the methods.
type Resolvers interface {
	FollowShadows(following map[string][32]byte, prune bool)
	LoadActive(ctx context.Context, booting bool)
	PreloadActive()
	UnloadUnused(ctx context.Context) error
	Sweep(ctx context.Context, onRemove func(id [32]byte) error) error
}

// Reconciler applies the cluster metadata to one node. All fields are required.
type Reconciler struct {
	View func() *cluster.View
	// Changed receives a value after each change of the metadata.
	Changed   <-chan struct{}
	Store     interface{ DropKeyspaces(ids []uint64) error }
	Resolvers Resolvers
	// OnModuleRemoved is called for each unused resolver module that is removed.
	OnModuleRemoved func(id [32]byte) error
	// StartTransfers wakes anti-entropy during a membership change.
	StartTransfers func()
	// EnableAncestors enables ancestors in the keyspaces that are waiting for them.
	EnableAncestors func(context.Context) error
	// Warnings returns the current problems. Run logs each of them once.
	Warnings func(*cluster.View) []string
	Logger   *slog.Logger
}

// Run applies metadata changes until ctx is done.
func (r *Reconciler) Run(ctx context.Context, j *jobs.Job) {
	drop := time.NewTicker(dropInterval)
	defer drop.Stop()
	moduleGC := time.NewTicker(moduleGCInterval)
	defer moduleGC.Stop()
	shadows, warned := make(map[string][32]byte), make(map[string]bool)
	r.Resolvers.FollowShadows(shadows, false)
	ancestors := time.NewTimer(0)
	defer ancestors.Stop()
	for {
		for _, w := range r.Warnings(r.View()) {
			if !warned[w] {
				warned[w] = true
				r.Logger.Warn("the cluster needs attention", "reason", w)
			}
		}
		j.SetState(jobs.Idle)
		select {
		case <-ctx.Done():
			return
		case <-r.Changed:
			j.SetState(jobs.Busy)
			if r.View().Moving() {
				r.StartTransfers()
			}
			r.DropPurged()
			r.Resolvers.FollowShadows(shadows, false)
			r.Resolvers.LoadActive(ctx, false)
			ancestors.Reset(0)
		case <-ancestors.C:
			// The request that enabled ancestors reports this error to the user.
			if err := r.EnableAncestors(ctx); err != nil {
				r.Logger.Debug("ancestors are not kept yet", "err", err)
				ancestors.Reset(ancestorsRetryInterval)
			}
		case <-drop.C:
			r.DropPurged()
			r.Resolvers.PreloadActive()
			r.Resolvers.FollowShadows(shadows, true)
			if err := r.Resolvers.UnloadUnused(ctx); err != nil {
				r.Logger.Error("failed to unload unused resolver modules", "err", err)
			}
		case <-moduleGC.C:
			if err := r.Resolvers.Sweep(ctx, r.OnModuleRemoved); err != nil {
				r.Logger.Error("failed to remove unused resolver modules", "err", err)
			}
		}
	}
}

// DropPurged deletes the data of purged keyspaces, including writes that were in flight during
// the previous call.
func (r *Reconciler) DropPurged() {
	if err := r.Store.DropKeyspaces(r.View().PurgedIDs()); err != nil {
		r.Logger.Error("failed to remove the data of deleted keyspaces", "err", err)
	}
}
