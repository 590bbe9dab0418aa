package replica

import (
	"bytes"
	"container/heap"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// MaxListBytes limits one reply to a listing. The remaining keys go to the next page.
const MaxListBytes = 8 << 20

// List returns the first keys of a keyspace that this node holds, in byte order over all partitions,
// strictly after l.After. Without values the versions' bytes are left out.
//
// Keys are sorted only within a partition, so a heap collects the smallest ones. The scan of a
// partition stops at the first key beyond them.
func (r *Replica) List(l *wire.List) (*wire.ListReply, error) {
	var h keyHeap
	more := false
	v := r.opts.View()
	if slices.Contains(v.DroppedIDs(), l.KeyspaceID) {
		return nil, ErrDropped
	}
	// A ListReply cannot say that the replica does not count, so the request fails instead.
	if state := r.keyspaceCompleteness(l.KeyspaceID); !state.Counts() {
		return nil, state.Err()
	}
	for p := range v.Ring.Q() {
		err := r.opts.Store.Scan(ring.Partition(p), l.KeyspaceID, l.Prefix, l.After, func(key []byte, rec store.Record) bool {
			if len(h) == l.Limit {
				more = true
				if bytes.Compare(key, h[0].key) > 0 {
					return false
				}
				heap.Pop(&h)
			}
			heap.Push(&h, listed{bytes.Clone(key), encodeListed(rec.Object, l.Values)})
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	out := &wire.ListReply{Entries: make([]wire.ListEntry, len(h)), More: more}
	for i := len(h) - 1; i >= 0; i-- {
		e := heap.Pop(&h).(listed)
		out.Entries[i] = wire.ListEntry{Key: e.key, Object: e.object}
	}
	return truncateToBytes(out), nil
}

// truncateToBytes keeps as many entries as fit, at least one.
func truncateToBytes(l *wire.ListReply) *wire.ListReply {
	n := 0
	for i, e := range l.Entries {
		n += len(e.Key) + len(e.Object)
		if n > MaxListBytes && i > 0 {
			return &wire.ListReply{Entries: l.Entries[:i], More: true}
		}
	}
	return l
}

func encodeListed(o causal.Object, values bool) []byte {
	if !values {
		bare := make([]causal.Version, len(o.Versions))
		for i, v := range o.Versions {
			v.Bytes, v.ContentType, v.History, v.Operations = nil, "", nil, nil
			bare[i] = v
		}
		o = causal.Object{Context: o.Context, Versions: bare}
	}
	return causal.AppendObject(nil, o)
}

type listed struct{ key, object []byte }

// keyHeap has the largest key on top.
type keyHeap []listed

func (h keyHeap) Len() int           { return len(h) }
func (h keyHeap) Less(i, j int) bool { return bytes.Compare(h[i].key, h[j].key) > 0 }
func (h keyHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *keyHeap) Push(x any)        { *h = append(*h, x.(listed)) }
func (h *keyHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}
