package repair

import (
	"slices"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
)

// checkpointPage is the number of keys that are taken from the list of conflicts at a time.
const checkpointPage = 256

// ForkCounts counts the keys of a keyspace with ancestors that have no complete value. Each key is
// counted by its first reachable primary.
type ForkCounts struct {
	// Unmerged keys answer 300. Deferred keys have siblings whose history is unreachable.
	Unmerged, Deferred int
}

// Forks returns the counts of the last pass, by keyspace. The map must not be modified.
func (r *Repairer) Forks() map[string]ForkCounts {
	if counts := r.forks.Load(); counts != nil {
		return *counts
	}
	return nil
}

// runCheckpoints calls checkpointForks periodically. It runs as a separate job, so that a long
// garbage collection pass does not delay it.
func (r *Repairer) runCheckpoints(j *jobs.Job) {
	r.passes().run(j, func() { r.checkpointForks(r.opts.View()) })
}

// checkpointForks stores the merged value (a checkpoint) of each key whose siblings can only be
// merged with the help of the version log. Otherwise a key that is not read after a network partition
// would show a conflict once the log has been trimmed. Unlike garbage collection, this works while
// some members are down.
func (r *Repairer) checkpointForks(v *cluster.View) {
	all := make(map[string]ForkCounts)
	for _, ks := range v.Keyspaces() {
		if p := replica.PolicyOf(v, ks); !p.Remembers || p.Module == [32]byte{} {
			continue
		}
		var counts ForkCounts
		if err := r.checkpointKeyspace(ks, &counts); err != nil {
			r.opts.Logger.Debug("failed to list keys with siblings", "keyspace", ks.Name, "err", err)
			counts = r.Forks()[ks.Name]
		}
		all[ks.Name] = counts
	}
	r.forks.Store(&all)
}

func (r *Repairer) checkpointKeyspace(ks cluster.Keyspace, counts *ForkCounts) error {
	list := &wire.Keys{Keyspace: ks.Name, KeyspaceID: ks.ID(), Siblings: true, Limit: checkpointPage}
	for {
		page, err := r.opts.Keys(r.ctx, list)
		if err != nil {
			return err
		}
		for _, k := range page.Keys {
			list.After = k.Key
			if !r.isFirstReachable(r.opts.Members.Primaries(ks.Name, ks.ID(), k.Key)) {
				continue
			}
			switch unmerged, deferred := r.opts.Checkpoint(r.ctx, ks.Name, k.Key); {
			case unmerged:
				counts.Unmerged++
			case deferred:
				counts.Deferred++
			}
		}
		r.passes().pace(len(page.Keys))
		if !page.More || r.ctx.Err() != nil {
			return nil
		}
	}
}

// isFirstReachable reports whether this node is among nodes, and all before it are unreachable.
func (r *Repairer) isFirstReachable(nodes []string) bool {
	i := slices.Index(nodes, r.opts.Self)
	return i >= 0 && !slices.ContainsFunc(nodes[:i], r.opts.Members.Reachable)
}
