package watch

import (
	"fmt"
	"maps"
	"slices"

	"dynamo/node/causal"
	"dynamo/node/cluster"
	"dynamo/node/record"
)

// Unsettled says what is still there that should be forgotten.
func (w *Watcher) Unsettled() (key, why string) {
	own := map[keyID][]causal.Actor{}
	for _, n := range w.nodes {
		for tree, copies := range n.held {
			for key, h := range copies {
				own[keyID{tree.Keyspace, key}] = append(own[keyID{tree.Keyspace, key}], h.own)
			}
		}
	}
	for _, id := range w.o.Nodes() {
		if w.o.Node(id) == nil {
			continue // it has left
		}
		for tree, copies := range w.nodes[id].held {
			for _, key := range slices.Sorted(maps.Keys(copies)) {
				k := keyID{tree.Keyspace, key}
				if copies[key].gone {
					continue // with its keyspace, maybe
				}
				if why := w.unsettledCopy(k, copies[key].object, own[k]); why != "" {
					return w.name(k), id + " holds " + why
				}
			}
		}
	}
	return "", ""
}

// MarkUnmergeable records that a key's siblings have no exact merge, so that Unsettled accepts them.
func (w *Watcher) MarkUnmergeable(keyspace, key string) { w.unmergeable[keyspace+"/"+key] = true }

func (w *Watcher) unsettledCopy(k keyID, o causal.Object, own []causal.Actor) string {
	if !o.IsZero() && deleted(o) {
		return "a tombstone"
	}
	if o.HasMarker() || o.Deadlines().NextMs != 0 {
		return "an expired version"
	}
	if w.names[k.keyspace].Merged && len(o.Versions) > 1 && !w.unmergeable[w.name(k)] {
		return fmt.Sprintf("%d siblings", len(o.Versions))
	}
	if pruned := o.Prune(own); len(o.Context) > record.CrowdedActors && len(pruned.Context) < len(o.Context) {
		return fmt.Sprintf("a context of %d, of which %d would do", len(o.Context), len(pruned.Context))
	}
	return ""
}

// Leftovers looks for copies of the first generation of a keyspace, which was dropped.
func (w *Watcher) Leftovers(keyspace string) string {
	old := cluster.KeyspaceID(keyspace, 1)
	for _, id := range w.o.Nodes() {
		n := w.o.Node(id)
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
