package repair

import (
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/jobs"
	"dynamo/node/replica"
	"dynamo/node/wire"
)

// checkpointPage is the number of keys that are taken from the list of conflicts at a time.
const checkpointPage = 256

// runCheckpoints calls checkpointForks periodically. It runs as a separate job, so that a long
// garbage collection pass does not delay it.
func (r *Repairer) runCheckpoints(j *jobs.Job) {
	r.runPasses(j, func() { r.checkpointForks(r.opts.View()) })
}

// checkpointForks stores the merged value (a checkpoint) of each key whose siblings can only be
// merged with the help of the version log. Otherwise a key that is not read after a network partition
// would show a conflict once the log has been trimmed. Unlike garbage collection, this works while
// some members are down.
func (r *Repairer) checkpointForks(v *cluster.View) {
	for _, ks := range v.Keyspaces() {
		if p := replica.PolicyOf(v, ks); !p.Remembers || !p.Lawful {
			continue
		}
		if err := r.checkpointKeyspace(ks); err != nil {
			r.opts.Logger.Debug("failed to list keys with siblings", "keyspace", ks.Name, "err", err)
		}
	}
}

func (r *Repairer) checkpointKeyspace(ks cluster.Keyspace) error {
	list := &wire.Keys{Keyspace: ks.Name, KeyspaceID: ks.ID(), Siblings: true, Limit: checkpointPage}
	for {
		page, err := r.opts.Keys(r.ctx, list)
		if err != nil {
			return err
		}
		for _, k := range page.Keys {
			if list.After = k.Key; r.isFirstReachable(r.opts.Members.Primaries(ks.Name, ks.ID(), k.Key)) {
				r.opts.Checkpoint(r.ctx, ks.Name, k.Key)
			}
		}
		r.pace(len(page.Keys))
		if !page.More || r.ctx.Err() != nil {
			return nil
		}
	}
}

func (r *Repairer) isFirstReachable(nodes []string) bool {
	i := slices.Index(nodes, r.opts.Self)
	return i >= 0 && !slices.ContainsFunc(nodes[:i], r.opts.Members.Reachable)
}
