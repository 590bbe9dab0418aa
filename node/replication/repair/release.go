package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// This file has a node's part in moving partitions: it reports the progress of its sweeps to the leader of the
// membership change (MoveState), and afterwards releases, that is deletes, the replicas that it no longer owns.
//
// Invariants:
//
//   - A node releases nothing that it owns in any active ring.
//   - A replica is released only after every owner has synced it, and only if it has not changed since. A few
//     owners with full disks are exempt; see maxLackingOwners.
//
// Example: a partition has moved from n1 to n4. n1 notes the hashes of its keys, sends each owner what it lacks,
// and deletes the keys that still have those hashes. If a coordinator with the old ring has written one of them
// meanwhile, that key stays until the next sweep.

// sweepCounter numbers the sweeps, so that a caller can wait for one that began after a given point.
type sweepCounter struct {
	mu struct {
		sync.Mutex
		begun, complete uint64
	}
}

func (s *sweepCounter) begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.begun++
	return s.mu.begun
}

// end records that a sweep was complete.
func (s *sweepCounter) end(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.complete = number
}

func (s *sweepCounter) get() (begun, complete uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.begun, s.mu.complete
}

// unownedTrees returns the nonempty trees that this node does not own, because the partition has
// moved or a write was routed by an older ring.
func (r *Repairer) unownedTrees(v *cluster.View) []store.TreeID {
	return slices.DeleteFunc(r.opts.Trees.Trees(), func(id store.TreeID) bool {
		ks, known := v.StoredByID(id.Keyspace)
		if root, sound := r.opts.Trees.TreeRoot(id); !known || (root.IsZero() && sound) {
			return true
		}
		return slices.Contains(v.Owners(id.Partition, ks), r.opts.Self)
	})
}

// dropUnowned deletes unowned objects after transferring them to their owners. It tries all trees, and returns the
// first error.
func (r *Repairer) dropUnowned(v *cluster.View) error {
	ids := r.unownedTrees(v)
	errs := make([]error, len(ids))
	concurrent.ForEach(len(ids), concurrentTrees, func(i int) {
		n, err := r.releaseTree(v, ids[i])
		r.stats.released.Add(uint64(n))
		if err != nil && r.ctx.Err() == nil {
			r.opts.Logger.Debug("failed to release unowned replicas", "partition", ids[i].Partition, "err", err)
		}
		errs[i] = err
	})
	return cmp.Or(errs...)
}

// releaseBatchKeys is the approximate number of keys released at a time.
const releaseBatchKeys = 1024

// releaseTree releases a tree branch by branch. It batches small branches, because each step costs
// two calls to every owner.
func (r *Repairer) releaseTree(v *cluster.View, id store.TreeID) (released int, err error) {
	// The current batch starts at the branch from, and has this many keys.
	var from int
	var keys uint64
	var fullErr error
	branches := r.opts.Trees.TreeBranches(id)
	for b, digest := range branches {
		keys += digest.Count
		if last := b == len(branches)-1; !last && keys < releaseBatchKeys {
			continue
		}
		if keys > 0 {
			// Wait before releaseBranches calls Flights.Begin, so that barriers are not throttled
			// too.
			if err := r.throttle.Wait(r.ctx, int(keys)*objectCost); err != nil {
				return released, err
			}
			n, err := r.releaseBranches(v, id, merkle.Position(from*merkle.Leaves), merkle.Position((b+1)*merkle.Leaves))
			released += n
			if fullNode(err) != "" {
				fullErr = err // the owners may have the keys of the other branches
			} else if err != nil {
				return released, err
			}
		}
		from, keys = b+1, 0
	}
	return released, fullErr
}

// releaseBranches sends a range of a tree to its owners and then deletes it locally. It returns a
// *fullDiskError if it has kept the keys that too many owners lack.
//
// A new ring could make this node an owner again during the deletion. To keep that safe,
// releaseBranches registers with Flights before it checks the rings. A membership change waits for
// such registrations and then for a full sweep, so it cannot count this node as complete too early.
func (r *Repairer) releaseBranches(v *cluster.View, id store.TreeID, from, to merkle.Position) (released int, err error) {
	defer r.opts.Flights.End(r.opts.Flights.Begin())
	ks, ok := v.StoredByID(id.Keyspace)
	if !ok || r.opts.View().Rings() != v.Rings() {
		return 0, nil
	}
	var held []store.Entry
	err = r.opts.Trees.Entries(id, from, to, nil, func(e store.Entry) bool {
		held = append(held, e)
		return true
	})
	if err != nil {
		return 0, err
	}
	lackingOwners := make(map[string]int) // by key
	var fullOwners []string
	for _, owner := range v.Owners(id.Partition, ks) {
		refused, err := r.pushToOwner(owner, id, from, to)
		if err != nil {
			return 0, fmt.Errorf("owner %s: %w", owner, err)
		}
		for _, d := range refused {
			lackingOwners[string(d.key)]++
		}
		if len(refused) > 0 {
			fullOwners = append(fullOwners, owner)
		}
	}
	transferred := slicesx.Filter(held, func(e store.Entry) bool { return lackingOwners[string(e.Key)] <= maxLackingOwners(ks) })
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	released, err = r.opts.Copies.Release(ctx, id.Keyspace, transferred)
	if err == nil && len(transferred) < len(held) {
		err = &fullDiskError{slices.Min(fullOwners)}
	}
	return released, err
}

// pushToOwner sends a range of a tree to an owner and waits until the owner's data is durable. It
// fetches nothing, or frequently written keys would keep changing here and never be released. refused has the keys
// that the owner may still lack because its disk is full.
func (r *Repairer) pushToOwner(owner string, id store.TreeID, from, to merkle.Position) (refused []difference, err error) {
	if !r.opts.Members.Reachable(owner) {
		return nil, errUnreachable
	}
	var mu sync.Mutex
	push := func(node string, keyspace uint64, differ []difference) error {
		err := r.pushKeys(node, keyspace, differ)
		if fullNode(err) == "" {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		refused = append(refused, differ...)
		return nil
	}
	if err := r.exchangeLeaves(owner, wire.Tree{Partition: id.Partition, KeyspaceID: id.Keyspace}, from, to, push); err != nil {
		return nil, err
	}
	flight := r.opts.Flights.Begin()
	defer r.opts.Flights.End(flight)
	// An equal object on the owner may be a buffered write. A message without objects makes the owner sync.
	_, err = call[*wire.Ack](r, owner, &wire.ObjectsPut{KeyspaceID: id.Keyspace, Generation: flight})
	return refused, err
}

// passResult is the outcome of an anti-entropy pass.
type passResult struct {
	rings string
	err   error
	// since is the end of the first of the consecutive passes that have failed under these rings.
	since time.Time
}

// briefFailure is for how long passes may fail before TransferError reports it. They usually do while the members learn
// of a change.
const briefFailure = 10 * time.Second

func (r *Repairer) recordResult(v *cluster.View, err error) {
	result := &passResult{rings: v.Rings(), err: err, since: r.opts.Now()}
	if last := r.lastPass.Load(); last != nil && last.err != nil && last.rings == result.rings {
		result.since = last.since
	}
	r.lastPass.Store(result)
}

// TransferError says why the last pass has not finished this node's part in a membership change. It returns "" if
// the pass has, or if there is no change. fullDisk is the member whose full disk is the cause, or "".
func (r *Repairer) TransferError() (reason, fullDisk string) {
	v, last := r.opts.View(), r.lastPass.Load()
	takesPart := v.Moving() || !v.Placed(r.opts.Self)
	if !takesPart || last == nil || last.err == nil || last.rings != v.Rings() {
		return "", ""
	}
	if r.opts.Now().Sub(last.since).Abs() < briefFailure {
		return "", ""
	}
	return last.err.Error(), fullNode(last.err)
}

// MoveState reports this node's progress in a membership change.
func (r *Repairer) MoveState(ctx context.Context, m *wire.MoveState) (*wire.MoveStateReply, error) {
	if r.opts.View().Rings() != m.Rings {
		return nil, &problem.Error{Code: problem.NotReady, Detail: "the latest membership change has not reached all nodes yet", Retryable: true}
	}
	if m.Barrier {
		if _, err := r.opts.Flights.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	v := r.opts.View()
	out := &wire.MoveStateReply{Process: r.opts.Process, ElapsedMs: r.ringsActiveMs(v)}
	out.Begun, out.Whole = r.sweeps.get()
	for _, h := range r.opts.Hints.HintStats() {
		out.Hints += uint64(max(h.Count, 0))
	}
	for _, id := range r.unownedTrees(v) {
		root, _ := r.opts.Trees.TreeRoot(id)
		out.Foreign += max(root.Count, 1) // a tree that is being rebuilt may have no count yet
	}
	if m.Copies {
		out.Copies, out.CopyBytes = r.countObjects(v)
	}
	return out, nil
}

// activeSince records when the set of active rings was last seen to change.
type activeSince struct {
	mu struct {
		sync.Mutex
		rings string
		since int64 // milliseconds
	}
}

// ringsActiveMs returns the time since the first call with the active rings of v.
func (r *Repairer) ringsActiveMs(v *cluster.View) uint64 {
	now := r.opts.Now().UnixMilli()
	r.activeSince.mu.Lock()
	defer r.activeSince.mu.Unlock()
	if r.activeSince.mu.since == 0 || r.activeSince.mu.rings != v.Rings() {
		r.activeSince.mu.rings = v.Rings()
		r.activeSince.mu.since = now
	}
	return uint64(max(now-r.activeSince.mu.since, 0))
}
