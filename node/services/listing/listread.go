package listing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/memory"
)

// source is the part of a coordinator.Reading that a listRead uses.
type source interface {
	Keyspace() cluster.Keyspace
	Peers() coordinator.Peers
	AvoidsOwnDisk() bool
	ReadLocal(k *coordinator.ScannedKey) (_ causal.Object, found bool)
	ReadKey(ctx context.Context, key []byte, mem *memory.Reservation) (coordinator.Copy, error)
}

// listRead reads the objects of consecutive keys of a listing. Their sizes are not known beforehand, and large
// values may follow a thousand small ones, so it stops once it has the bytes of a whole page.
type listRead struct {
	from source
	req  *Request
	keys []coordinator.ScannedKey
	// objects, errs and skipped have an element for each key. A key is skipped if the size limit was reached.
	objects []causal.Object
	errs    []error
	skipped []bool
	// reservedBytes is the size of the objects, which is reserved in Request.Memory.
	reservedBytes atomic.Int64
	// partial means that the read of some key was partial.
	partial atomic.Bool
}

func newListRead(from source, req *Request, keys []coordinator.ScannedKey) *listRead {
	n := len(keys)
	return &listRead{from: from, req: req, keys: keys, objects: make([]causal.Object, n), errs: make([]error, n), skipped: make([]bool, n)}
}

// run returns the objects of the first keys, at least one. Unless all is set, it does not read keys that
// certainly have a value. If R replicas have reported the same hash, one copy suffices, preferably the local one.
func (r *listRead) run(ctx context.Context, all bool) ([]causal.Object, error) {
	remote := make(map[string][]int)
	var needQuorum []int
	avoidsOwnDisk := r.from.AvoidsOwnDisk()
	for i, k := range r.keys {
		switch {
		case k.Certain && !all:
			// The scan has shown that the key has a value.
		case r.skip(i):
		case k.Hash == causal.Hash{}, avoidsOwnDisk:
			needQuorum = append(needQuorum, i)
		case !r.readLocal(i):
			from := k.Holders[i%len(k.Holders)]
			remote[from] = append(remote[from], i)
		}
		if r.errs[i] != nil {
			return nil, r.errs[i]
		}
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for node, at := range remote {
		wg.Go(func() {
			left := r.fetch(ctx, node, at)
			mu.Lock()
			defer mu.Unlock()
			needQuorum = append(needQuorum, left...)
		})
	}
	wg.Wait()
	if err := cmp.Or(r.errs...); err != nil {
		return nil, err
	}
	concurrent.ForEach(len(needQuorum), maxParallelReads, func(j int) { r.readQuorum(ctx, needQuorum[j]) })
	n := slices.Index(r.skipped, true)
	if n < 0 {
		n = len(r.keys)
	}
	return r.objects[:n], cmp.Or(r.errs...)
}

// skip marks the key with index i as skipped if the size limit is reached, and reports whether it is. The
// first key is always read, so that the listing makes progress.
func (r *listRead) skip(i int) bool {
	r.skipped[i] = i > 0 && r.reservedBytes.Load() > int64(r.req.maxBytes())
	return r.skipped[i]
}

// keep stores the object of a key, or the error if it does not fit into the request's memory.
func (r *listRead) keep(i int, o causal.Object) {
	size := causal.SizeOf(o)
	r.errs[i] = r.req.Memory.Reserve(size)
	if r.errs[i] == nil {
		r.objects[i] = o
		r.reservedBytes.Add(int64(size))
	}
}

// readLocal uses this node's copy of a key, and reports whether it has one with the expected hash.
func (r *listRead) readLocal(i int) bool {
	o, found := r.from.ReadLocal(&r.keys[i])
	if found {
		r.keep(i, o)
	}
	return found
}

// fetch reads the keys at the given indexes from one member. It returns the indexes that are left for
// readQuorum, because it did not get the object with the expected hash, or has reached the size limit.
func (r *listRead) fetch(ctx context.Context, node string, at []int) (left []int) {
	m := &wire.ObjectsGet{KeyspaceID: r.from.Keyspace().ID()}
	for _, i := range at {
		m.Keys = append(m.Keys, r.keys[i].Key)
	}
	for len(at) > 0 && !r.skip(at[0]) {
		reply, err := peer.As[*wire.ObjectsReply](r.from.Peers().Call(ctx, node, m))
		if err != nil || len(reply.Entries) == 0 || len(reply.Entries) > len(at) {
			break
		}
		for j, e := range reply.Entries {
			i := at[j]
			o, err := causal.DecodeObject(e.Object)
			if err != nil || causal.HashOf(e.Object) != r.keys[i].Hash {
				left = append(left, i)
				continue
			}
			r.keep(i, o)
			if r.errs[i] != nil {
				return nil
			}
		}
		at = at[len(reply.Entries):]
		m = &wire.ObjectsGet{KeyspaceID: m.KeyspaceID, Keys: m.Keys[len(reply.Entries):]}
	}
	return append(left, at...)
}

func (r *listRead) readQuorum(ctx context.Context, i int) {
	if r.skip(i) {
		return
	}
	found, err := r.from.ReadKey(ctx, r.keys[i].Key, r.req.Memory)
	r.objects[i], r.errs[i] = found.Object, err
	r.reservedBytes.Add(int64(found.ReservedBytes))
	if found.Partial {
		r.partial.Store(true)
	}
}
