package coordinator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// listRead reads the objects of consecutive keys of a listing. Their sizes are not known beforehand, and large
// values may follow a thousand small ones, so it stops once it has the bytes of a whole page.
type listRead struct {
	l    *listing
	keys []scannedKey
	// objects, errs and skipped have an element for each key. A key is skipped if the size limit was reached.
	objects []causal.Object
	errs    []error
	skipped []bool
	// reservedBytes is the size of the objects, which is reserved in ListRequest.Memory.
	reservedBytes atomic.Int64
	// partial means that the read of some key was partial.
	partial atomic.Bool
}

func newListRead(l *listing, keys []scannedKey) *listRead {
	n := len(keys)
	return &listRead{l: l, keys: keys, objects: make([]causal.Object, n), errs: make([]error, n), skipped: make([]bool, n)}
}

// run returns the objects of the first keys, at least one. Unless all is set, it does not read keys that
// certainly have a value. If R replicas have reported the same hash, one copy suffices, preferably the local one.
func (r *listRead) run(ctx context.Context, all bool) ([]causal.Object, error) {
	remote := make(map[string][]int)
	var needQuorum []int
	avoidsOwnDisk := r.l.c.checkDisk() != nil
	for i, k := range r.keys {
		switch {
		case k.certain && !all:
			// The scan has shown that the key has a value.
		case r.skip(i):
		case k.hash == causal.Hash{}, avoidsOwnDisk:
			needQuorum = append(needQuorum, i)
		case !r.readLocal(i):
			from := k.holders[i%len(k.holders)]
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
	r.skipped[i] = i > 0 && r.reservedBytes.Load() > int64(r.l.maxBytes())
	return r.skipped[i]
}

// keep stores the object of a key, or the error if it does not fit into the request's memory.
func (r *listRead) keep(i int, o causal.Object) {
	size := causal.SizeOf(o)
	r.errs[i] = r.l.req.Memory.Reserve(size)
	if r.errs[i] == nil {
		r.objects[i] = o
		r.reservedBytes.Add(int64(size))
	}
}

// readLocal uses this node's copy of a key, and reports whether it has one with the expected hash.
func (r *listRead) readLocal(i int) bool {
	settings, k := &r.l.c.settings, r.keys[i]
	isOwner := slices.ContainsFunc(k.place.sets, func(set quorum.Set) bool { return slices.Contains(set.Nodes, settings.Self) })
	if !isOwner {
		return false
	}
	target := r.l.p.Target
	target.Key = k.key
	o, hash, err := settings.Local.ReadHashed(target, false)
	if err != nil || hash != k.hash {
		return false
	}
	r.keep(i, o)
	return true
}

// fetch reads the keys at the given indexes from one member. It returns the indexes that are left for
// readQuorum, because it did not get the object with the expected hash, or has reached the size limit.
func (r *listRead) fetch(ctx context.Context, node string, at []int) (left []int) {
	m := &wire.ObjectsGet{KeyspaceID: r.l.p.Keyspace.ID()}
	for _, i := range at {
		m.Keys = append(m.Keys, r.keys[i].key)
	}
	for len(at) > 0 && !r.skip(at[0]) {
		reply, err := peer.As[*wire.ObjectsReply](r.l.c.peers.Call(ctx, node, m))
		if err != nil || len(reply.Entries) == 0 || len(reply.Entries) > len(at) {
			break
		}
		for j, e := range reply.Entries {
			i := at[j]
			o, err := causal.DecodeObject(e.Object)
			if err != nil || causal.HashOf(e.Object) != r.keys[i].hash {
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
	c, listPlan := r.l.c, &r.l.p
	p, err := c.plan(listPlan.Generation, listPlan.Keyspace.Name, r.keys[i].key, Options{R: Quorum(listPlan.AskedR), PrimariesOnly: !listPlan.Sloppy})
	if err != nil {
		r.errs[i] = err
		return
	}
	f, err := c.replicas.Read(ctx, &p.Plan, replicas.Query{Memory: r.l.req.Memory})
	r.objects[i], r.errs[i] = f.Object, err
	r.reservedBytes.Add(int64(f.ReservedBytes))
	if f.Partial {
		r.partial.Store(true)
	}
}
