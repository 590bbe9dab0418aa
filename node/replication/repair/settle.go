package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// The settle round is the only mechanism that collects tombstones, inactive actors in contexts, and
// siblings merged by a lawful resolver. Age alone is never sufficient, because a replica, hint or
// message that was delayed for longer would resurrect deleted data.
//
// The first primary of a partition runs the round, and only while every member responds:
//
// 1. Barrier: every member finishes its flights and starts a new generation.
// 2. Fence: every member starts rejecting objects of older generations, and lists the partitions
//    for which it has hints or unowned objects. The round skips those partitions. A member with
//    different active rings refuses, because it may know of more owners.
// 3. Check: all N primaries durably store the same object, and it has been unchanged for
//    settle_after, which exceeds the lifetime of a context token.
// 4. Apply: each primary replaces the object unless it has changed since the check.
//
// No older state of the key therefore exists anywhere when it is collected. If step 4 reaches only some
// primaries, anti-entropy restores the object, including its tombstones, and a later round retries.
//
// Example: x was deleted while n3 was down, and n3 still has the value. If n1 and n2 removed their tombstones, the
// next anti-entropy pass would bring x back from n3. But no round runs while n3 is down, and once it is back, the
// check fails until it has had the tombstone for settle_after.
//
// For a frequently written key, the round only prunes inactive actors. See spent.go.

// Merger permanently replaces siblings with their merged value.
type Merger interface {
	Collapse(ctx context.Context, p conflict.Policy, key []byte, o causal.Object) (causal.Object, bool)
}

const (
	// batchKeys bounds the keys of one message.
	batchKeys = 256
	// applyBytes is the size of objects at which a SettleApply message is full.
	applyBytes = 1 << 20
)

// SettleStats holds cumulative garbage collection counters.
type SettleStats struct {
	// Rounds counts started rounds. Aborted counts those that failed before the check step, for
	// example because a member was down.
	Rounds, Aborted uint64
	// Each of these counts keys. Reaped keys had their tombstones removed. Collapsed keys had their
	// siblings merged. Pruned keys lost inactive actors from their context, and Forgotten keys lost
	// their ancestors. Refused keys were skipped because they differed between primaries or had
	// changed.
	Reaped, Collapsed, Pruned, Forgotten, Refused uint64
	// Backlog is counted at the start of each pass, and shrinks during it.
	Backlog Backlog
}

type settleStats struct {
	mu struct {
		sync.Mutex
		SettleStats
	}
}

func (s *settleStats) add(f func(*SettleStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.mu.SettleStats)
}

func (s *settleStats) get() SettleStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.SettleStats
}

// candidate is a key that may have garbage to collect.
type candidate struct {
	id  store.TreeID
	key []byte
	// hash is that of the object to replace. For a busy key, it is set only in the check step.
	hash causal.Hash
	// busy means that the key has changed within settle_after.
	busy bool
	// deleted means that the key has only tombstones.
	deleted bool
}

// settleRound runs one round of garbage collection on keys. It returns how many keys it cleaned up,
// and the partitions that it skipped.
func (gc *collector) settleRound(v *cluster.View, keys []candidate) (int, map[ring.Partition]bool, error) {
	gc.stats.add(func(s *SettleStats) { s.Rounds++ })
	skipped, err := gc.fence(v)
	if err == nil && gc.opts.RaiseHorizon != nil && gc.mayCollect(keys) {
		err = gc.opts.RaiseHorizon(gc.ctx)
	}
	if err != nil {
		gc.stats.add(func(s *SettleStats) { s.Aborted++ })
		return 0, nil, err
	}
	var cleaned atomic.Int64
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrentBatches)
	for len(keys) > 0 {
		// A batch has consecutive keys of one tree.
		n := 1
		for n < len(keys) && n < batchKeys && keys[n].id == keys[0].id {
			n++
		}
		batch := keys[:n]
		partition := batch[0].id.Partition
		keys = keys[n:]
		if skipped[partition] {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			done, err := gc.settleKeys(v, batch)
			if err != nil {
				gc.opts.Logger.Debug("failed to garbage-collect keys", "partition", partition, "err", err)
			}
			cleaned.Add(int64(done))
		})
	}
	wg.Wait()
	return int(cleaned.Load()), skipped, nil
}

// mayCollect reports whether a round over keys might remove anything. It is false if all keys were
// written recently and no tracked actor is close to being pruned. In that case the round only
// records which actors have stopped writing.
func (gc *collector) mayCollect(keys []candidate) bool {
	return slices.ContainsFunc(keys, func(c candidate) bool { return !c.busy }) ||
		gc.spent.anyBefore(gc.opts.Now().Add(-gc.opts.SettleAfter*3/4))
}

// checkReachable returns an error if a member that a round needs is unreachable.
func (gc *collector) checkReachable(v *cluster.View) error {
	for _, m := range v.Holders() {
		if m.ID != gc.opts.Self && !gc.opts.Members.Reachable(m.ID) {
			return fmt.Errorf("repair: member %s is unreachable", m.ID)
		}
	}
	return nil
}

// fence runs the barrier and fence steps of a garbage collection round. Afterwards, every member
// rejects objects that were sent before the round. It returns the partitions that the round must skip
// because a member has hints or unowned objects for them.
func (gc *collector) fence(v *cluster.View) (map[ring.Partition]bool, error) {
	members := cluster.IDs(v.Holders())
	barriers, err := callAll[*wire.SettleBarrierReply](gc, members, &wire.SettleBarrier{})
	if err != nil {
		return nil, err
	}
	m := &wire.SettleFence{Rings: v.Rings()}
	for i, b := range barriers {
		m.Generations = append(m.Generations, wire.NodeGeneration{Node: members[i], Generation: b.Generation})
	}
	fences, err := callAll[*wire.SettleFenceReply](gc, members, m)
	if err != nil {
		return nil, err
	}
	skipped := make(map[ring.Partition]bool)
	for _, f := range fences {
		for _, p := range f.Hinted {
			skipped[p] = true
		}
	}
	return skipped, nil
}

// callAll broadcasts m and returns the replies and the first error.
func callAll[T wire.Message](gc *collector, nodes []string, m wire.Message) ([]T, error) {
	ctx, cancel := context.WithTimeout(gc.ctx, exchangeTimeout)
	defer cancel()
	replies := make([]T, len(nodes))
	var err error
	for i, res := range peer.Broadcast[T](ctx, gc.opts.Transport, nodes, m) {
		replies[i] = res.Reply
		err = cmp.Or(err, res.Err)
	}
	return replies, err
}

// settleKeys runs the check and apply steps of a garbage collection round for keys of one tree. It
// verifies that all primaries store the same objects, and then has them replace or delete those.
func (gc *collector) settleKeys(v *cluster.View, keys []candidate) (cleaned int, err error) {
	ks, ok := v.KeyspaceByID(keys[0].id.Keyspace)
	if !ok {
		return 0, nil
	}
	list := v.Ring.PreferenceList(keys[0].id.Partition)
	primaries := list[:min(ks.N, len(list))]
	m := &wire.SettleCheck{KeyspaceID: ks.ID()}
	for _, c := range keys {
		m.Keys = append(m.Keys, c.key)
	}
	checks, err := callAll[*wire.SettleCheckReply](gc, primaries, m)
	if err != nil {
		return 0, err
	}
	for i := 0; i < len(keys); {
		apply := &wire.SettleApply{KeyspaceID: ks.ID()}
		var changed []candidate
		var counts SettleStats
		for size := 0; i < len(keys) && size < applyBytes; i++ {
			c := keys[i]
			if c.busy && i < len(checks[0].Copies) {
				// The key has probably changed since the scan, so compare the primaries with the first of them.
				c.hash = checks[0].Copies[i].Hash
			}
			if next, change := gc.replacement(v, ks, c, i, checks, &counts); change {
				apply.Items = append(apply.Items, wire.SettleItem{Key: c.key, Agreed: c.hash, Object: next})
				changed = append(changed, c)
				size += len(next)
			}
		}
		if counts.Reaped > 0 && ks.Remembers && gc.opts.RecordCollection != nil {
			if err := gc.opts.RecordCollection(gc.ctx, ks, gc.opts.SettleAfter); err != nil {
				return cleaned, err
			}
		}
		if err := gc.settleApply(primaries, apply, changed, counts); err != nil {
			return cleaned, err
		}
		cleaned += len(changed)
	}
	return cleaned, nil
}

// settleApply sends the replacement objects to all primaries and updates the statistics. Keys that a
// primary refuses are also subtracted from the backlog: they have just changed and are no longer due.
func (gc *collector) settleApply(primaries []string, apply *wire.SettleApply, keys []candidate, counts SettleStats) error {
	if len(keys) == 0 {
		return nil
	}
	done, err := callAll[*wire.SettleApplyReply](gc, primaries, apply)
	gc.stats.add(func(s *SettleStats) {
		for _, d := range done {
			if d != nil && d.Done < uint64(len(keys)) {
				s.Refused += uint64(len(keys)) - d.Done
			}
		}
		if err == nil {
			s.Reaped += counts.Reaped
			s.Collapsed += counts.Collapsed
			s.Pruned += counts.Pruned
			s.Forgotten += counts.Forgotten
			for _, c := range keys {
				s.Backlog.add(c, -1)
			}
		}
	})
	return err
}

// replacement returns the encoded object that replaces a key's object, or nil to delete it. It
// returns false to leave the key unchanged. i is the index of the key in the checks. It adds the planned changes to counts.
func (gc *collector) replacement(v *cluster.View, ks cluster.Keyspace, c candidate, i int, checks []*wire.SettleCheckReply, counts *SettleStats) ([]byte, bool) {
	// All primaries must have the same object, and unless the key is busy, have had it for settle_after.
	// writers collects the actors with which they can still write the key. Those must stay in the context.
	var writers []causal.Actor
	for _, check := range checks {
		sameObject := i < len(check.Copies) && check.Copies[i].Hash == c.hash
		if !sameObject || (!c.busy && time.Duration(check.Copies[i].QuietMs)*time.Millisecond < gc.opts.SettleAfter) {
			gc.stats.add(func(s *SettleStats) { s.Refused++ })
			return nil, false
		}
		writers = append(writers, check.Copies[i].Own)
	}
	reply, err := gc.opts.Copies.Objects(&wire.ObjectsGet{KeyspaceID: ks.ID(), Keys: [][]byte{c.key}})
	if err != nil || len(reply.Entries) != 1 || causal.HashOf(reply.Entries[0].Object) != c.hash {
		return nil, false
	}
	o, err := causal.DecodeObject(reply.Entries[0].Object)
	if err != nil {
		gc.opts.Logger.Error("failed to decode local object", "err", err)
		return nil, false
	}
	p := replica.PolicyOf(v, ks)
	if !c.busy {
		o = p.WithoutMarkers(o)
	}
	if !c.busy && !o.HasValue() {
		// Only tombstones and markers of expired values are left, so the key is removed.
		counts.Reaped++
		return nil, true
	}
	gc.rewriting <- struct{}{}
	defer func() { <-gc.rewriting }()
	if c.busy {
		// Clients may hold contexts of this object, so only spent actors can go.
		next := gc.spent.prune(fmt.Sprint(c.id, string(c.key)), o, writers, gc.opts.Now(), gc.opts.SettleAfter)
		if len(next.Context) == len(o.Context) {
			return nil, false
		}
		counts.Pruned++
		return causal.AppendObject(nil, next), true
	}
	// No valid context is older than this object. So its siblings can be collapsed, and its history and
	// inactive actors removed.
	next := o
	if p.Lawful && p.Conflict == config.PolicyResolver && o.NeedsMerge() {
		p.Quiet = true
		if merged, ok := gc.opts.Merger.Collapse(gc.ctx, p, c.key, o); ok {
			next = merged
			counts.Collapsed++
		}
	}
	if next.HasHistory() {
		forgotten := next.WithoutHistory()
		if p.Remembers {
			forgotten = next.WithoutAncestors()
		}
		if forgotten.Hash() != next.Hash() {
			counts.Forgotten++
		}
		next = forgotten
	}
	if pruned := next.Prune(writers); len(pruned.Context) < len(next.Context) {
		next = pruned
		counts.Pruned++
	}
	if next.Hash() == c.hash {
		return nil, false
	}
	return causal.AppendObject(nil, next), true
}
