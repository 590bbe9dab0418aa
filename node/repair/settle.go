package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/causal"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/conflict"
	"dynamo/node/peer"
	"dynamo/node/replica"
	"dynamo/node/ring"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// The settle round is the one gate through which anything that replicas have agreed on is forgotten:
// tombstones, actors in contexts that write no more, and siblings that a lawful resolver has merged. No
// clean-up goes by age alone: that is how deleted data comes back elsewhere, from a replica, a hint or a
// message that was away for longer.
//
// The first primary of a partition holds it, and only while every member of the cluster answers:
//
//  1. barrier: every member finishes what it has in hand, and begins a new generation;
//  2. fence: every member refuses objects of older generations from now on, wherever they have been
//     waiting, and names the partitions that it keeps hints for, or copies that others ought to hold; those are left
//     alone. A member with another ring in force refuses: it may know of more owners;
//  3. check: all N primaries hold the same object, durably, and it has not changed for settle_after, which
//     is longer than any context token lives;
//  4. apply: each primary replaces the object if it is still that one.
//
// Of a key that is not quiet, only actors that have been spent for so long are forgotten, see spent.go.
//
// So nothing older than the object is left anywhere when it goes. Where step 4 reaches only some of the
// primaries, anti-entropy brings the object back to them, tombstone and all, and a later round repeats.

// Merger merges siblings for good.
type Merger interface {
	Collapse(ctx context.Context, p conflict.Policy, key []byte, o causal.Object) (causal.Object, bool)
}

const (
	// batchKeys bounds the keys of one message.
	batchKeys = 256
	// applyBytes is the size of objects at which a SettleApply message is full.
	applyBytes = 1 << 20
)

// SettleStats count what settle rounds did since the start.
type SettleStats struct {
	// Rounds were begun; Aborted did not get through barrier and fence, as when a member is away.
	Rounds, Aborted uint64
	// Reaped tombstones, Collapsed siblings, Pruned contexts and Forgotten ancestors are counted by key; Refused are keys on which
	// the primaries did not agree, or had moved on.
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

// candidate is a key that may have something to forget.
type candidate struct {
	id   store.TreeID
	key  []byte
	hash causal.Hash
	// busy says that the key is not quiet.
	busy bool
	// deleted says that the key has only tombstones.
	deleted bool
}

// settleRound runs one round. It returns how many keys it cleaned up, and the partitions that it skipped.
func (r *Repairer) settleRound(v *cluster.View, keys []candidate) (int, map[ring.Partition]bool, error) {
	r.settled.add(func(s *SettleStats) { s.Rounds++ })
	hinted, err := r.fence(v)
	if err == nil && r.o.RaiseHorizon != nil && r.mayCollect(keys) {
		err = r.o.RaiseHorizon(r.ctx)
	}
	if err != nil {
		r.settled.add(func(s *SettleStats) { s.Aborted++ })
		return 0, nil, err
	}
	var cleaned atomic.Int64
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrentBatches)
	for len(keys) > 0 {
		n := 1
		for n < len(keys) && n < batchKeys && keys[n].id == keys[0].id {
			n++
		}
		batch, partition := keys[:n], keys[0].id.Partition
		if keys = keys[n:]; hinted[partition] {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			done, err := r.settleKeys(v, batch)
			if err != nil {
				r.o.Logger.Debug("keys not settled", "partition", partition, "err", err)
			}
			cleaned.Add(int64(done))
		})
	}
	wg.Wait()
	return int(cleaned.Load()), hinted, nil
}

// mayCollect is false for a round that only observes the contexts of busy keys.
func (r *Repairer) mayCollect(keys []candidate) bool {
	return slices.ContainsFunc(keys, func(c candidate) bool { return !c.busy }) ||
		r.spent.anyBefore(r.o.Now().Add(-r.o.SettleAfter*3/4))
}

// fence is steps 1 and 2; it returns the partitions of which copies are in the wrong place.
func (r *Repairer) fence(v *cluster.View) (map[ring.Partition]bool, error) {
	holders := v.Holders()
	members := make([]string, len(holders))
	for i, m := range holders {
		if members[i] = m.ID; m.ID != r.o.Self && !r.o.Members.Reachable(m.ID) {
			return nil, fmt.Errorf("repair: member %s is away", m.ID)
		}
	}
	barriers, err := callAll[*wire.SettleBarrierReply](r, members, &wire.SettleBarrier{})
	if err != nil {
		return nil, err
	}
	m := &wire.SettleFence{Rings: v.Rings()}
	for i, b := range barriers {
		m.Generations = append(m.Generations, wire.NodeGeneration{Node: members[i], Generation: b.Generation})
	}
	fences, err := callAll[*wire.SettleFenceReply](r, members, m)
	if err != nil {
		return nil, err
	}
	hinted := make(map[ring.Partition]bool)
	for _, f := range fences {
		for _, p := range f.Hinted {
			hinted[p] = true
		}
	}
	return hinted, nil
}

// callAll sends one message to several nodes; all have to answer.
func callAll[T wire.Message](r *Repairer, nodes []string, m wire.Message) ([]T, error) {
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	replies := make([]T, len(nodes))
	var err error
	for i, res := range peer.Broadcast[T](ctx, r.o.Transport, nodes, m) {
		replies[i], err = res.Reply, cmp.Or(err, res.Err)
	}
	return replies, err
}

// settleKeys is steps 3 and 4 for keys of one tree.
func (r *Repairer) settleKeys(v *cluster.View, keys []candidate) (cleaned int, err error) {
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
	checks, err := callAll[*wire.SettleCheckReply](r, primaries, m)
	if err != nil {
		return 0, err
	}
	for i := 0; i < len(keys); {
		apply := &wire.SettleApply{KeyspaceID: ks.ID()}
		var changed []candidate
		for size := 0; i < len(keys) && size < applyBytes; i++ {
			c := keys[i]
			if c.busy && i < len(checks[0].Copies) {
				c.hash = checks[0].Copies[i].Hash
			}
			if next, change := r.agreed(v, ks, c, i, checks); change {
				apply.Items = append(apply.Items, wire.SettleItem{Key: c.key, Agreed: c.hash, Object: next})
				changed, size = append(changed, c), size+len(next)
			}
		}
		if err := r.settleApply(primaries, apply, changed); err != nil {
			return cleaned, err
		}
		cleaned += len(changed)
	}
	return cleaned, nil
}

// settleApply is step 4. A key that a primary refuses has changed, so it leaves the backlog too.
func (r *Repairer) settleApply(primaries []string, apply *wire.SettleApply, keys []candidate) error {
	if len(keys) == 0 {
		return nil
	}
	done, err := callAll[*wire.SettleApplyReply](r, primaries, apply)
	r.settled.add(func(s *SettleStats) {
		for _, d := range done {
			if d != nil && d.Done < uint64(len(keys)) {
				s.Refused += uint64(len(keys)) - d.Done
			}
		}
		if err == nil {
			for _, c := range keys {
				s.Backlog.add(c, -1)
			}
		}
	})
	return err
}

// agreed returns what takes the place of a key's object, nil for nothing; false if it stays.
func (r *Repairer) agreed(v *cluster.View, ks cluster.Keyspace, c candidate, i int, checks []*wire.SettleCheckReply) ([]byte, bool) {
	var owns []causal.Actor
	for _, check := range checks {
		if i >= len(check.Copies) || check.Copies[i].Hash != c.hash || !c.busy && time.Duration(check.Copies[i].QuietMs)*time.Millisecond < r.o.SettleAfter {
			r.settled.add(func(s *SettleStats) { s.Refused++ })
			return nil, false
		}
		owns = append(owns, check.Copies[i].Own)
	}
	reply, err := r.o.Copies.Objects(&wire.ObjectsGet{KeyspaceID: ks.ID(), Keys: [][]byte{c.key}})
	if err != nil || len(reply.Entries) != 1 || causal.HashOf(reply.Entries[0].Object) != c.hash {
		return nil, false
	}
	o, err := causal.DecodeObject(reply.Entries[0].Object)
	if err != nil {
		r.o.Logger.Error("own object cannot be decoded", "err", err)
		return nil, false
	}
	p := replica.PolicyOf(v, ks)
	if !c.busy {
		o = p.WithoutMarkers(o)
	}
	if !c.busy && !o.HasValue() {
		r.settled.add(func(s *SettleStats) { s.Reaped++ })
		return nil, true
	}
	r.rewriting <- struct{}{}
	defer func() { <-r.rewriting }()
	if c.busy {
		next := r.spent.prune(fmt.Sprint(c.id, string(c.key)), o, owns, r.o.Now(), r.o.SettleAfter)
		if len(next.Context) == len(o.Context) {
			return nil, false
		}
		r.settled.add(func(s *SettleStats) { s.Pruned++ })
		return causal.AppendObject(nil, next), true
	}
	next := o
	if p.Lawful && p.Conflict == config.PolicyResolver && len(o.Versions) > 1 {
		p.Quiet = true
		if merged, ok := r.o.Merger.Collapse(r.ctx, p, c.key, o); ok {
			next = merged
			r.settled.add(func(s *SettleStats) { s.Collapsed++ })
		}
	}
	if next.Remembers() {
		forgotten := next.Forget()
		if !forgotten.Remembers() {
			r.settled.add(func(s *SettleStats) { s.Forgotten++ })
		}
		next = forgotten
	}
	if pruned := next.Prune(owns); len(pruned.Context) < len(next.Context) {
		next = pruned
		r.settled.add(func(s *SettleStats) { s.Pruned++ })
	}
	if next.Hash() == c.hash {
		return nil, false
	}
	return causal.AppendObject(nil, next), true
}
