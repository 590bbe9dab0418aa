package repair

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/merkle"
	"dynamo/node/problem"
	"dynamo/node/ring"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// sweeps numbers the comparisons with all other replicas, so that others can wait for one that began after some moment.
type sweeps struct {
	mu struct {
		sync.Mutex
		begun, whole uint64
	}
}

func (s *sweeps) begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.begun++
	return s.mu.begun
}

// end notes that a sweep found, or made, everything equal.
func (s *sweeps) end(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.whole = number
}

func (s *sweeps) get() (begun, whole uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.begun, s.mu.whole
}

// foreign returns the trees of copies that others ought to hold, and this node not: partitions have gone to new owners, or a
// write came by an older ring.
func (r *Repairer) foreign(v *cluster.View) []store.TreeID {
	return slices.DeleteFunc(r.o.Trees.Trees(), func(id store.TreeID) bool {
		ks, known := v.StoredByID(id.Keyspace)
		if root, sound := r.o.Trees.TreeRoot(id); !known || root.IsZero() && sound {
			return true
		}
		return slices.Contains(v.Owners(id.Partition, ks), r.o.Self)
	})
}

// release gives up foreign copies once every owner has been compared with them. While partitions move nothing goes: who is
// an owner by any ring may be asked.
func (r *Repairer) release(v *cluster.View) {
	if v.Moving() {
		return
	}
	_ = atOnce(treesAtOnce, r.foreign(v), func(id store.TreeID) error {
		n, err := r.releaseTree(v, id)
		r.stats.released.Add(uint64(n))
		if err != nil && r.ctx.Err() == nil {
			r.o.Logger.Debug("copies of other nodes stay", "partition", id.Partition, "err", err)
		}
		return nil // the others may go
	})
}

// releasedAtOnce is about how many keys are in hand at a time.
const releasedAtOnce = 1024

// releaseTree goes from branch to branch, taking small ones together: each step asks every owner twice.
func (r *Repairer) releaseTree(v *cluster.View, id store.TreeID) (released int, err error) {
	from, keys := 0, uint64(0)
	branches := r.o.Trees.TreeBranches(id)
	for b, digest := range branches {
		keys += digest.Count
		if last := b == len(branches)-1; !last && keys < releasedAtOnce {
			continue
		}
		if keys > 0 {
			if err := r.throttle.Wait(r.ctx, int(keys)*objectCost); err != nil { // not in a flight: others wait for those
				return released, err
			}
			n, err := r.releaseBranches(v, id, merkle.Position(from*merkle.Leaves), merkle.Position((b+1)*merkle.Leaves))
			if released += n; err != nil {
				return released, err
			}
		}
		from, keys = b+1, 0
	}
	return released, nil
}

// releaseBranches holds a flight from before it looks at the ring, so that nobody takes this node for an owner that has what
// the others have while it gives copies up: that wants a barrier, and a comparison after it.
func (r *Repairer) releaseBranches(v *cluster.View, id store.TreeID, from, to merkle.Position) (released int, err error) {
	defer r.o.Flights.End(r.o.Flights.Begin())
	ks, ok := v.StoredByID(id.Keyspace)
	if !ok || r.o.View().Rings() != v.Rings() {
		return 0, nil
	}
	var held []store.Entry
	err = r.o.Trees.Entries(id, from, to, nil, func(e store.Entry) bool {
		held = append(held, e)
		return true
	})
	if err != nil {
		return 0, err
	}
	for _, owner := range v.Owners(id.Partition, ks) {
		if err := r.handOver(owner, id, from, to); err != nil {
			return 0, fmt.Errorf("owner %s: %w", owner, err)
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	return r.o.Copies.Release(ctx, id.Keyspace, held)
}

// handOver joins some branches of this node's copies into an owner's, and returns when all that the owner holds is durable. It takes
// nothing in return: copies of keys that clients go on writing would never be still for long enough to be given up.
func (r *Repairer) handOver(owner string, id store.TreeID, from, to merkle.Position) error {
	if !r.o.Members.Reachable(owner) {
		return errAway
	}
	if err := r.exchangeLeaves(owner, wire.Tree{Partition: id.Partition, KeyspaceID: id.Keyspace}, from, to, r.give); err != nil {
		return err
	}
	flight := r.o.Flights.Begin()
	defer r.o.Flights.End(flight)
	_, err := call[*wire.Ack](r, owner, &wire.ObjectsPut{KeyspaceID: id.Keyspace, Generation: flight})
	return err
}

// sampledCopies is how many copies are looked at to tell what one takes.
const sampledCopies = 32

// MoveState answers how far this node is with a change of the membership.
func (r *Repairer) MoveState(ctx context.Context, m *wire.MoveState) (*wire.MoveStateReply, error) {
	if v := r.o.View(); v.Rings() != m.Rings {
		return nil, &problem.Error{Code: problem.NotReady, Detail: fmt.Sprintf("rings %q are in force here, not %q", v.Rings(), m.Rings), Retryable: true}
	}
	if m.Barrier {
		if _, err := r.o.Flights.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	v := r.o.View()
	out := &wire.MoveStateReply{Process: r.o.Process, ElapsedMs: r.forceMs(v)}
	out.Begun, out.Whole = r.sweeps.get()
	for _, h := range r.o.Hints.HintStats() {
		out.Hints += uint64(max(h.Count, 0))
	}
	for _, id := range r.foreign(v) {
		root, _ := r.o.Trees.TreeRoot(id)
		out.Foreign += max(root.Count, 1)
	}
	if m.Copies {
		out.Copies, out.CopyBytes = r.copies(v)
	}
	return out, nil
}

// copies counts this node's copies by partition, and says about what one takes.
func (r *Repairer) copies(v *cluster.View) (all []wire.PartitionCopies, size uint64) {
	counts := make(map[ring.Partition]uint64)
	var keys [][]byte
	var from uint64
	for _, id := range r.o.Trees.Trees() {
		root, _ := r.o.Trees.TreeRoot(id)
		if _, known := v.StoredByID(id.Keyspace); !known || root.Count == 0 {
			continue
		}
		counts[id.Partition] += root.Count
		if len(keys) > 0 {
			continue
		}
		from = id.Keyspace
		err := r.o.Trees.Entries(id, 0, merkle.Positions, nil, func(e store.Entry) bool {
			keys = append(keys, e.Key)
			return len(keys) < sampledCopies
		})
		if err != nil {
			return nil, 0 // told where it is read in earnest
		}
	}
	for p := range ring.Partition(v.Ring.Q()) {
		if n := counts[p]; n > 0 {
			all = append(all, wire.PartitionCopies{Partition: p, Copies: n})
		}
	}
	if reply, err := r.o.Copies.Objects(&wire.ObjectsGet{KeyspaceID: from, Keys: keys}); err == nil && len(reply.Entries) > 0 {
		for _, e := range reply.Entries {
			size += uint64(len(e.Key) + len(e.Object))
		}
		size /= uint64(len(reply.Entries))
	}
	return all, size
}

// inForce is since when the rings are that this node has in force.
type inForce struct {
	mu struct {
		sync.Mutex
		rings string
		since int64 // milliseconds
	}
}

func (r *Repairer) forceMs(v *cluster.View) uint64 {
	now := r.o.Now().UnixMilli()
	r.inForce.mu.Lock()
	defer r.inForce.mu.Unlock()
	if r.inForce.mu.since == 0 || r.inForce.mu.rings != v.Rings() {
		r.inForce.mu.rings, r.inForce.mu.since = v.Rings(), now
	}
	return uint64(max(now-r.inForce.mu.since, 0))
}
