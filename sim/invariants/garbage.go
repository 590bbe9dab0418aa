package invariants

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// FindGarbage returns a key that still has garbage to collect and a description of it, or empty
// strings.
func (w *Watcher) FindGarbage() (key, reason string) {
	own := map[keyID][]causal.Actor{}
	for _, n := range w.nodes {
		for tree, copies := range n.replicas {
			for key, h := range copies {
				own[keyID{tree.Keyspace, key}] = append(own[keyID{tree.Keyspace, key}], h.own)
			}
		}
	}
	for _, id := range w.opts.Nodes() {
		if w.opts.Node(id) == nil {
			continue // the node has left the cluster
		}
		for tree, copies := range w.nodes[id].replicas {
			// A generation that was created and deleted concurrently stays in the trash, unchanged, until somebody purges it.
			_, isInUse := w.opts.Node(id).Metadata().View().KeyspaceByID(tree.Keyspace)
			if w.keyspaces[tree.Keyspace].Fleeting && !isInUse {
				continue
			}
			for _, key := range slices.Sorted(maps.Keys(copies)) {
				k := keyID{tree.Keyspace, key}
				if copies[key].gone {
					continue // collected, or dropped with its keyspace
				}
				if reason := w.describeGarbage(k, copies[key].object, own[k]); reason != "" {
					return w.name(k), id + " holds " + reason
				}
			}
		}
	}
	return "", ""
}

// MarkUnmergeable records that a key's siblings have no exact merge, so that FindGarbage accepts them.
func (w *Watcher) MarkUnmergeable(keyspace, key string) { w.unmergeable[keyspace+"/"+key] = true }

func (w *Watcher) describeGarbage(k keyID, o causal.Object, own []causal.Actor) string {
	if w.keyspaces[k.keyspace].KeepsExpired && (o.HasMarker() || o.Deadlines().NextMs != 0) {
		return ""
	}
	if !o.IsZero() && onlyTombstones(o) {
		return "a tombstone"
	}
	// A deadline is either within the run, or at least a day after it.
	deadlineMs := int64(o.Deadlines().NextMs)
	expiresInRun := deadlineMs != 0 && time.UnixMilli(deadlineMs).Sub(w.opts.Now()) < 24*time.Hour
	if o.HasMarker() || expiresInRun {
		return "an expired version"
	}
	if w.keyspaces[k.keyspace].Merged && len(o.Versions) > 1 && !w.unmergeable[w.name(k)] {
		return fmt.Sprintf("%d siblings", len(o.Versions))
	}
	if pruned := o.Prune(own); len(o.Context) > record.ActorPruneThreshold && len(pruned.Context) < len(o.Context) {
		return fmt.Sprintf("a context with %d actors, of which only %d are needed", len(o.Context), len(pruned.Context))
	}
	return ""
}

// Leftovers describes any data that remains from the dropped first generation of a keyspace, or
// returns "".
func (w *Watcher) Leftovers(keyspace string) string {
	old := cluster.KeyspaceID(keyspace, 1)
	for _, id := range w.opts.Nodes() {
		n := w.opts.Node(id)
		if n == nil {
			continue
		}
		for _, tree := range n.Disk().Trees() {
			if root, _ := n.Disk().TreeRoot(tree); tree.Keyspace == old && root.Count > 0 {
				return fmt.Sprintf("%s holds %d copies of the keyspace that was dropped", id, root.Count)
			}
		}
	}
	return ""
}
