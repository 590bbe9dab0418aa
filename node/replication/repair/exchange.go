package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file synchronizes one hash tree with one peer. A tree has a root, 64 branches, and 64 leaves below each
// branch. The exchange descends only where the digests differ, and skips levels if there are few keys:
//
//	TreeDigests    the branches of the peer, then the leaves of a large differing branch
//	TreeKeys       its keys and hashes in the differing leaves
//	ObjectsGet     its objects of the differing keys, which this node joins into its own
//	ObjectsPut     the results that the peer lacks, which it joins into its own
//
// Invariants:
//
//   - An object is joined, never overwritten. So an exchange is safe beside client writes and other
//     exchanges, and may stop at any point.
//   - An object is read and sent within one flight, so that garbage collection can wait for it.
//
// Example: after a network partition, n1 has the version a:2 of a key, and n2 has b:1. n1 fetches b:1, and
// stores both as siblings. The result differs from the hash that n2 has listed, so n1 sends it to n2. If n1 had
// only been behind, its result would equal n2's object, and nothing would be sent.

const (
	// smallTree is the key count up to which a tree is compared by listing its keys, which takes no
	// more bytes than its digests.
	smallTree = 128
	// smallBranch is the key count up to which a branch is compared by listing its keys. It is above
	// smallTree because saving a round trip is worth listing a few more keys.
	smallBranch = 512
	// pageKeys is the approximate number of keys per message; see replica.TreeKeys.
	pageKeys = 4096
	// Two differing ranges share a message if at most smallGap equal keys lie between them.
	smallGap = 64
	// concurrentRanges is the number of ranges of one tree compared in parallel.
	concurrentRanges = 4
	// keysPerFetch limits the objects requested per message. replica.Objects also limits the bytes.
	keysPerFetch  = 256
	maxFetchBytes = 1 << 20
	// maxObjectMessages limits the messages with objects in flight, to bound their memory.
	maxObjectMessages = 16
)

// rootBranch is the value of wire.TreeDigests.Branch that asks for the digests below the root.
const rootBranch = -1

// errTreeFailed is wrapped by errors that affect one tree rather than the whole peer.
var errTreeFailed = errors.New("repair: this tree cannot be exchanged")

var errUnready = fmt.Errorf("%w: it is being rebuilt", errTreeFailed)

// call sends a request with exchangeTimeout. It is cancelled when r is closed.
func call[T wire.Message](r *Repairer, node string, m wire.Message) (T, error) {
	return callPeer[T](r.ctx, r.opts.Transport, node, m)
}

// callPeer is like call, for code that has no Repairer.
func callPeer[T wire.Message](ctx context.Context, transport Transport, node string, m wire.Message) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	return peer.Call[T](ctx, transport, node, m)
}

// exchange synchronizes one tree with another node, by joining the differing objects on both sides.
func (r *Repairer) exchange(node string, t wire.Tree) error {
	return r.compareTree(node, t, r.syncKeys)
}

// compareTree descends through the differing branches and leaves of a tree, and calls repair for the
// differing keys.
func (r *Repairer) compareTree(node string, t wire.Tree, repair repairFunc) error {
	id := store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}
	if root, _ := r.opts.Trees.TreeRoot(id); root.Count <= smallTree {
		return r.exchangeLeaves(node, t, 0, merkle.Positions, repair)
	}
	reply, err := call[*wire.TreeDigestsReply](r, node, &wire.TreeDigests{Tree: t, Branch: rootBranch})
	if err != nil {
		return err
	}
	if len(reply.Digests) > merkle.Branches {
		return errors.New("repair: more branches than a tree has")
	}
	return concurrent.TryEach(differingRanges(r.opts.Trees.TreeBranches(id), reply.Digests, smallBranch), concurrentRanges, func(p digestRange) error {
		if p.oversized(smallBranch) {
			return r.exchangeBranch(node, t, p.from, repair)
		}
		return r.exchangeLeaves(node, t, merkle.Position(p.from*merkle.Leaves), merkle.Position(p.to*merkle.Leaves), repair)
	})
}

// exchangeBranch compares the leaves of a branch that has too many keys to list them all.
func (r *Repairer) exchangeBranch(node string, t wire.Tree, branch int, repair repairFunc) error {
	reply, err := call[*wire.TreeDigestsReply](r, node, &wire.TreeDigests{Tree: t, Branch: branch})
	if err != nil {
		return err
	}
	if len(reply.Digests) > merkle.Leaves {
		return errors.New("repair: more leaves than a branch has")
	}
	ours, err := r.opts.Trees.TreeLeaves(store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}, branch)
	if err != nil {
		return err
	}
	first := merkle.Position(branch * merkle.Leaves)
	return concurrent.TryEach(differingRanges(ours, reply.Digests, pageKeys), concurrentRanges, func(p digestRange) error {
		return r.exchangeLeaves(node, t, first+merkle.Position(p.from), first+merkle.Position(p.to), repair)
	})
}

// digestRange is a range of branches or leaves that is compared in one message.
type digestRange struct {
	from, to int
	keys     uint64
}

// oversized reports whether the range is a single digest with more than limit keys.
func (p digestRange) oversized(limit uint64) bool { return p.to == p.from+1 && p.keys > limit }

// differingRanges returns the ranges in which two digest lists differ. It coalesces nearby ranges
// to save messages. A digest with more than limit keys gets its own range.
func differingRanges(ours, theirs []merkle.Digest, limit uint64) (all []digestRange) {
	keys := func(from, to int) (n uint64) {
		for i := from; i < to; i++ {
			our, their := uint64(0), uint64(0)
			if i < len(ours) {
				our = ours[i].Count
			}
			if i < len(theirs) {
				their = theirs[i].Count
			}
			n += max(our, their)
		}
		return n
	}
	for _, i := range merkle.Differ(ours, theirs) {
		next := digestRange{i, i + 1, keys(i, i+1)}
		if len(all) > 0 {
			last := &all[len(all)-1]
			gap := keys(last.to, i)
			fitsOnePage := last.keys+gap+next.keys <= pageKeys
			eitherOversized := last.oversized(limit) || next.oversized(limit)
			if gap <= smallGap && fitsOnePage && !eitherOversized {
				*last = digestRange{last.from, next.to, last.keys + gap + next.keys}
				continue
			}
		}
		all = append(all, next)
	}
	return all
}

// repairFunc handles keys whose objects differ between this node and a peer.
type repairFunc func(node string, keyspace uint64, differ []difference) error

// exchangeLeaves compares the keys of the leaves in [from, to), page by page.
func (r *Repairer) exchangeLeaves(node string, t wire.Tree, from, to merkle.Position, repair repairFunc) error {
	m := &wire.TreeKeys{Tree: t, From: from, To: to}
	for {
		reply, err := call[*wire.TreeKeysReply](r, node, m)
		if err != nil {
			return err
		}
		// end is the leaf at which the page stops. The next page continues within that leaf.
		end := to
		more := reply.More
		if more && len(reply.Keys) == 0 {
			return errors.New("repair: an empty page that is not the last")
		}
		if more {
			end = merkle.PositionOf(reply.Keys[len(reply.Keys)-1].Key)
			if end < m.From || end >= to {
				return errors.New("repair: keys of other leaves")
			}
		}
		if err := r.exchangePage(node, m, reply, end, repair); err != nil || !more {
			return err
		}
		m = &wire.TreeKeys{Tree: t, From: end, To: to, After: reply.Keys[len(reply.Keys)-1].Key}
	}
}

// difference is a key whose objects differ between two nodes. A zero hash means that it is absent.
type difference struct {
	key          []byte
	ours, theirs causal.Hash
}

// exchangePage compares a page of the peer's keys with the local keys in the same range. The range
// ends at the page's last key or, for the final page, at the end of the leaves.
func (r *Repairer) exchangePage(node string, m *wire.TreeKeys, page *wire.TreeKeysReply, end merkle.Position, repair repairFunc) error {
	theirs := make(map[string]causal.Hash, len(page.Keys))
	for _, k := range page.Keys {
		theirs[string(k.Key)] = k.Hash
	}
	var last []byte
	to := end
	if page.More {
		last = page.Keys[len(page.Keys)-1].Key
		to = end + 1
	}
	id := store.TreeID{Partition: m.Partition, Keyspace: m.KeyspaceID}
	from, after := m.From, m.After
	for {
		var differ []difference
		full := false
		err := r.opts.Trees.Entries(id, from, to, after, func(e store.Entry) bool {
			if page.More && e.Position() == end && string(e.Key) > string(last) {
				return false // this key belongs to the peer's next page
			}
			h, peerHasKey := theirs[string(e.Key)]
			delete(theirs, string(e.Key))
			if !peerHasKey || h != e.Hash {
				differ = append(differ, difference{key: e.Key, ours: e.Hash, theirs: h})
			}
			from, after = e.Position(), e.Key
			full = len(differ) == pageKeys // bounds memory if the peer lacks many keys
			return !full
		})
		if err != nil {
			return err
		}
		if !full {
			// The scan is complete, so the remaining keys exist only on the peer.
			for key, h := range theirs {
				differ = append(differ, difference{key: []byte(key), theirs: h})
			}
		}
		if err := r.repairChunks(node, m.KeyspaceID, differ, repair); err != nil || !full {
			return err
		}
	}
}

// repairChunks calls repair for chunks of differ, with bounded concurrency.
func (r *Repairer) repairChunks(node string, keyspace uint64, differ []difference, repair repairFunc) error {
	return concurrent.TryEach(slices.Collect(slices.Chunk(differ, keysPerFetch)), maxObjectMessages, func(chunk []difference) error {
		select {
		case r.messageSlots <- struct{}{}:
			defer func() { <-r.messageSlots }()
			return repair(node, keyspace, chunk)
		case <-r.ctx.Done():
			return r.ctx.Err()
		}
	})
}

// syncKeys joins the peer's objects into the local ones, and sends back results that the peer lacks.
func (r *Repairer) syncKeys(node string, keyspace uint64, differ []difference) error {
	if err := r.fetchKeys(node, keyspace, differ); err != nil {
		return err
	}
	return r.pushKeys(node, keyspace, differ)
}

// fetchKeys joins the peer's objects into the local ones without sending any.
func (r *Repairer) fetchKeys(node string, keyspace uint64, differ []difference) error {
	var fetch [][]byte
	for _, d := range differ {
		if d.theirs != (causal.Hash{}) {
			fetch = append(fetch, d.key)
		}
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Keys += uint64(len(differ)) })
	for len(fetch) > 0 {
		n, err := r.fetch(node, keyspace, fetch)
		if err != nil {
			return err
		}
		fetch = fetch[n:]
	}
	return nil
}

// pushKeys sends the local objects to the peer without fetching any.
func (r *Repairer) pushKeys(node string, keyspace uint64, differ []difference) error {
	var keys [][]byte
	theirs := make(map[string]causal.Hash, len(differ))
	for _, d := range differ {
		theirs[string(d.key)] = d.theirs
		if d.ours != (causal.Hash{}) {
			keys = append(keys, d.key)
		}
	}
	for len(keys) > 0 {
		n, err := r.push(node, keyspace, keys, theirs)
		if err != nil {
			return err
		}
		keys = keys[n:]
	}
	return nil
}

// sizeEstimator keeps a moving average of the size of transferred objects.
type sizeEstimator struct{ typical atomic.Int64 }

func (s *sizeEstimator) estimate(objects int) int {
	return int(min(int64(objects)*max(s.typical.Load(), 256), maxFetchBytes))
}

func (s *sizeEstimator) observe(objects, bytes int) {
	if objects > 0 {
		s.typical.Store((3*s.typical.Load() + int64(bytes/objects)) / 4)
	}
}

// reserveBandwidth waits until the throttle allows the transfer of the given number of objects, based
// on their estimated size. The caller reports the actual size by calling reportSize. Call it before
// Flights.Begin, or garbage collection and membership changes would wait for the throttle too.
func (r *Repairer) reserveBandwidth(objects int) (reportSize func(objects, bytes int), err error) {
	guess := r.sizes.estimate(objects) + objects*objectCost
	return func(objects, bytes int) {
		r.throttle.AdjustBytes(bytes + objects*objectCost - guess)
		r.sizes.observe(objects, bytes)
	}, r.throttle.Wait(r.ctx, guess)
}

// fetch joins one message's worth of the peer's objects into the local replica. It returns the
// number of keys processed.
func (r *Repairer) fetch(node string, keyspace uint64, keys [][]byte) (int, error) {
	reportSize, err := r.reserveBandwidth(len(keys))
	if err != nil {
		return 0, err
	}
	// Register before the peer reads the objects. Garbage collection then waits until they are stored here.
	flight := r.opts.Flights.Begin()
	defer r.opts.Flights.End(flight)
	reply, err := call[*wire.ObjectsReply](r, node, &wire.ObjectsGet{KeyspaceID: keyspace, Keys: keys})
	if err != nil {
		return 0, err
	}
	if len(reply.Entries) == 0 || len(reply.Entries) > len(keys) {
		return 0, fmt.Errorf("%w: node %s failed to read key %q", errTreeFailed, node, keys[0])
	}
	size := 0
	entries := make([]wire.ListEntry, 0, len(reply.Entries))
	for _, e := range reply.Entries {
		size += len(e.Object)
		if len(e.Object) > 0 && !r.skipDamaged(node, e) {
			entries = append(entries, e)
		}
	}
	reportSize(len(entries), size)
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	if err := r.opts.Copies.ApplyAll(ctx, keyspace, entries); err != nil {
		return 0, onDiskOf(r.opts.Self, fmt.Errorf("%w: %w", errTreeFailed, err))
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Received += uint64(len(entries)) })
	return len(reply.Entries), nil
}

// skipDamaged reports whether e is the placeholder of a damaged record. If so, it marks the current
// sweep as incomplete for node.
func (r *Repairer) skipDamaged(node string, e wire.ListEntry) bool {
	damaged := string(e.Object) == record.Damaged
	if damaged {
		r.corruptPeers.Store(node, true)
	}
	return damaged
}

// push sends one message's worth of local objects, skipping those that the peer already has. It
// returns the number of keys processed.
func (r *Repairer) push(node string, keyspace uint64, keys [][]byte, theirs map[string]causal.Hash) (int, error) {
	reportSize, err := r.reserveBandwidth(len(keys))
	if err != nil {
		return 0, err
	}
	flight := r.opts.Flights.Begin()
	defer r.opts.Flights.End(flight)
	reply, err := r.opts.Copies.Objects(&wire.ObjectsGet{KeyspaceID: keyspace, Keys: keys})
	if err != nil {
		return 0, err
	}
	if len(reply.Entries) == 0 {
		return 0, fmt.Errorf("%w: key %q cannot be read", errTreeFailed, keys[0])
	}
	m := &wire.ObjectsPut{KeyspaceID: keyspace, Generation: flight}
	size := 0
	for _, e := range reply.Entries {
		if len(e.Object) == 0 || r.skipDamaged(node, e) || causal.HashOf(e.Object) == theirs[string(e.Key)] {
			continue
		}
		m.Entries = append(m.Entries, e)
		size += len(e.Object) + len(e.Key)
	}
	reportSize(len(m.Entries), size)
	if len(m.Entries) == 0 {
		return len(reply.Entries), nil
	}
	if _, err := call[*wire.Ack](r, node, m); err != nil {
		return 0, onDiskOf(node, err)
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Sent += uint64(len(m.Entries)) })
	return len(reply.Entries), nil
}
