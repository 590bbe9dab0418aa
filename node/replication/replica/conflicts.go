package replica

import (
	"bytes"
	"container/heap"
	"context"

	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// Conflicts lists the keys after l.After that have siblings on this node, in byte order and without
// their objects. It reads only the hash tree index. That index is not sorted by key, so each call
// scans all of the keyspace's entries.
func (r *Replica) Conflicts(ctx context.Context, l *wire.List) (*wire.ListReply, error) {
	if state := r.keyspaceCompleteness(l.KeyspaceID); !state.Counts() {
		return nil, state.Err()
	}
	var h keyHeap
	more := false
	limit := max(l.Limit, 1)
	for p := range r.opts.View().Ring.Q() {
		id := store.TreeID{Partition: ring.Partition(p), Keyspace: l.KeyspaceID}
		err := r.opts.Trees.Entries(id, 0, merkle.Positions, nil, func(e store.Entry) bool {
			inRange := bytes.HasPrefix(e.Key, l.Prefix) && (l.After == nil || bytes.Compare(e.Key, l.After) > 0)
			if e.Flags&store.EntrySiblings == 0 || !inRange {
				return true
			}
			if len(h) == limit {
				more = true
				if bytes.Compare(e.Key, h[0].key) > 0 {
					return true
				}
				heap.Pop(&h)
			}
			heap.Push(&h, listed{key: e.Key})
			return true
		})
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return nil, err
		}
	}
	out := &wire.ListReply{Entries: make([]wire.ListEntry, len(h)), More: more}
	for i := len(h) - 1; i >= 0; i-- {
		out.Entries[i].Key = heap.Pop(&h).(listed).key
	}
	return out, nil
}
