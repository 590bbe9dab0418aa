package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file has both ends of copying votes: the handlers of the source, and VoteCopy on the node that
// receives them. repair/votecopy.go sends the requests, and repair/votes.go decides when.
//
// A new owner or a new disk needs the votes because Paxos relies on any two majorities having a node in
// common that remembers its vote.
//
// Invariants:
//
//   - A copy only raises promises, and replaces a record only by one with a higher ballot. The exception is
//     DropUnshared.
//   - A proposal that only a possible disk snapshot has is never copied. It may have been overruled.
//
// Example: n1 alone accepts the proposal P with ballot 7, and its disk is snapshotted. A round with ballot 9
// chooses another write, all three nodes accept it, and they delete their records. n1 then starts from the
// snapshot. Its record (7, P) is now the highest, and the next round would complete P. So n1 drops it when it
// finds that neither n2 nor n3 has a record of the key (DropUnshared). If n2 copies from n1 before that, it
// does not adopt P (AddDoubtful).

// A page of votes ends at one of these limits.
const (
	votePageRecords = 4096
	votePageBytes   = 1 << 20
)

// ReceiptBytes is the approximate size of a receipt with its key.
const ReceiptBytes = 96

// barrier waits for the rounds that this node is running as a proposer. The reply tells the sender whether
// it can copy this node's votes, and how far to trust them.
func (v *Voter) barrier(ctx context.Context, _ *wire.VoteBarrier) (*wire.VoteBarrierReply, error) {
	rings := v.r.opts.View().Rings()
	if _, err := v.rounds.Barrier(ctx); err != nil {
		return nil, notReady(err.Error())
	}
	return &wire.VoteBarrierReply{
		Active:     true,
		Recovering: v.r.backlog().Recovering(),
		Lost:       v.opts.LostVotes(),
		Rings:      rings,
	}, nil
}

// page returns the next records of keys that the sender owns.
func (v *Voter) page(from string, m *wire.VotesGet) (*wire.VotesReply, error) {
	view := v.r.opts.View()
	if view.Rings() != m.Rings {
		return nil, errOtherRings()
	}
	reply := &wire.VotesReply{}
	scanned, size := 0, 0
	var corrupt error
	err := v.opts.Store.ScanVotes(refOfVote(m.After), func(ref store.Ref, vote record.Vote, err error) bool {
		reply.Last = wire.VoteKey{Tree: wire.Tree{Partition: ref.Partition, KeyspaceID: ref.Keyspace}, Key: ref.Key}
		if owns(view, from, ref.Tree()) && !v.obsolete(view, ref.Tree(), vote) {
			reply.Entries = append(reply.Entries, wire.VoteEntry{VoteKey: reply.Last, Record: vote.Record})
			size += len(ref.Key) + len(vote.Proposal)
			corrupt = err
		}
		scanned++
		reply.More = scanned == votePageRecords || size >= votePageBytes
		return !reply.More && corrupt == nil
	})
	v.mu.Lock()
	reply.Promised = v.mu.promises.Highest()
	v.mu.Unlock()
	return reply, errors.Join(err, corrupt)
}

func (v *Voter) receiptsPage(m *wire.ReceiptsGet) (*wire.ReceiptsPage, error) {
	entries, next, err := v.opts.Store.PartitionReceipts(m.Partition, m.After, votePageRecords)
	return &wire.ReceiptsPage{Next: next, Entries: entries}, err
}

func (v *Voter) missedReceipts(m *wire.MissedReceipts) (*wire.ReceiptsPage, error) {
	id := store.TreeID{Partition: m.Partition, Keyspace: m.KeyspaceID}
	entries, next, err := v.opts.Store.MissedReceipts(id, m.Keys, m.After, votePageRecords)
	return &wire.ReceiptsPage{Next: next, Entries: entries}, err
}

func refOfVote(k wire.VoteKey) store.Ref {
	return store.Ref{Partition: k.Partition, Keyspace: k.KeyspaceID, Key: k.Key}
}

// owns reports whether a node owns a tree in any active ring.
func owns(view *cluster.View, node string, id store.TreeID) bool {
	ks, ok := view.StoredByID(id.Keyspace)
	return ok && uint64(id.Partition) < uint64(view.Ring.Q()) && slices.Contains(view.Owners(id.Partition, ks), node)
}

// VoteCopy receives the votes and receipts of other nodes. Only the methods for receipts are safe for concurrent use.
type VoteCopy struct {
	v      *Voter
	view   *cluster.View
	wanted func(store.TreeID) bool
	// unshared has the keys of this node's proposals for which no source has sent a record so far.
	unshared map[voteID]bool
	// doubtful has the proposals of sources that may be snapshots; see AddDoubtful.
	doubtful map[voteID][]paxos.Record
}

// BeginCopy starts to copy the votes of the wanted trees, under the rings of view.
//
// This node must not delete records of those trees until the copy is finished, or the copy could bring back
// a proposal that the round has overruled. A round does that only if it is unanimous, and outside a move.
// So the trees must be moving, or this node must be recovering or not vote on them; see Voter.release.
func (v *Voter) BeginCopy(view *cluster.View, wanted func(store.TreeID) bool) (*VoteCopy, error) {
	// Once a tree has come back to this node, its old votes can no longer be recognized as obsolete.
	refs, err := v.dropObsolete(v.openRefs(anyTime))
	c := &VoteCopy{v: v, view: view, wanted: wanted, unshared: make(map[voteID]bool), doubtful: make(map[voteID][]paxos.Record)}
	for _, ref := range refs {
		if wanted(ref.Tree()) {
			c.unshared[voteIDOf(ref)] = true
		}
	}
	return c, err
}

// Add adopts a source's promises, and those of its records that outrank this node's.
func (c *VoteCopy) Add(ctx context.Context, page *wire.VotesReply) error {
	v := c.v
	v.mu.Lock()
	v.mu.promises.Raise(page.Promised)
	v.mu.Unlock()
	if err := v.raiseCeiling(ctx, page.Promised); err != nil {
		return err
	}
	for _, e := range page.Entries {
		ref := refOfVote(e.VoteKey)
		if !c.wantsTree(ref.Tree()) {
			continue
		}
		delete(c.unshared, voteIDOf(ref))
		if err := c.update(ref, e.Record, e.Outranks); err != nil {
			return err
		}
	}
	return nil
}

// AddDoubtful is like Add, but for a source that may be a snapshot. Such a source drops the proposals of
// which no other owner has a record (see DropUnshared), so this node must not become their second holder.
// Finish adopts the other proposals.
func (c *VoteCopy) AddDoubtful(ctx context.Context, page *wire.VotesReply) error {
	released := &wire.VotesReply{Promised: page.Promised}
	for _, e := range page.Entries {
		ref := refOfVote(e.VoteKey)
		if !e.Open() {
			released.Entries = append(released.Entries, e)
		} else if c.wantsTree(ref.Tree()) {
			id := voteIDOf(ref)
			delete(c.unshared, id)
			c.doubtful[id] = append(c.doubtful[id], paxos.Record{Ballot: e.Ballot, Proposal: bytes.Clone(e.Proposal)})
		}
	}
	return c.Add(ctx, released)
}

// adoptShared adopts the doubtful proposals for keys of which at least two owners have a record.
func (c *VoteCopy) adoptShared() error {
	for id, records := range c.doubtful {
		highest := slices.MaxFunc(records, func(a, b paxos.Record) int { return cmp.Compare(a.Ballot, b.Ballot) })
		err := c.update(id.ref(), highest, func(own paxos.Record) bool {
			shared := len(records) > 1 || own.Ballot != 0
			return shared && highest.Outranks(own)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// wantsTree reports whether this node owns a tree, and the copy is for it.
func (c *VoteCopy) wantsTree(id store.TreeID) bool {
	return owns(c.view, c.v.r.opts.Self, id) && c.wanted(id)
}

// Partitions returns the partitions that have a wanted tree of which source is an owner.
func (c *VoteCopy) Partitions(source string) (out []ring.Partition) {
	for p := range ring.Partition(c.view.Ring.Q()) {
		if slices.ContainsFunc(c.view.Stored(), func(ks cluster.Keyspace) bool {
			id := store.TreeID{Partition: p, Keyspace: ks.ID()}
			return owns(c.view, source, id) && c.wantsTree(id)
		}) {
			out = append(out, p)
		}
	}
	return out
}

// These limits bound a wire.MissedReceipts. A key has many ranges of dots if only some of its writes have
// receipts. The source then sends the receipts of the further ranges again.
const (
	missedReceiptKeys   = 256
	knownRangesPerKey   = 256
	knownReceiptsPerKey = 1 << 18
)

// RequestMissedReceipts calls send with requests for the receipts that this node lacks, of those keys of a tree that
// have changed since it started. Each write has its own dot, so dots identify the receipts that it has.
func (c *VoteCopy) RequestMissedReceipts(id store.TreeID, send func(wire.MissedReceipts) error) error {
	disk := c.v.opts.Store
	m := wire.MissedReceipts{Tree: wire.Tree{Partition: id.Partition, KeyspaceID: id.Keyspace}}
	err := disk.ChangedKeys(id, func(key []byte) error {
		if len(m.Keys) == missedReceiptKeys {
			if err := send(m); err != nil {
				return err
			}
			m.Keys = nil
		}
		var dots []causal.Dot
		err := disk.ScanReceipts(store.Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: key}, func(r causal.Receipt) bool {
			dots = append(dots, r.Dot)
			return len(dots) < knownReceiptsPerKey
		})
		known := causal.DotsOf(dots...)
		known = slices.Clone(known[:min(len(known), knownRangesPerKey)]) // the original has room for all dots
		m.Keys = append(m.Keys, wire.KnownReceipts{Key: key, Dots: known})
		return err
	})
	if err != nil || len(m.Keys) == 0 {
		return err
	}
	return send(m)
}

// AddReceipts stores a source's receipts of a partition.
func (c *VoteCopy) AddReceipts(p ring.Partition, page *wire.ReceiptsPage) error {
	entries := slicesx.Filter(page.Entries, func(e wire.ReceiptEntry) bool {
		return c.wantsTree(store.TreeID{Partition: p, Keyspace: e.KeyspaceID})
	})
	if len(entries) == 0 {
		return nil
	}
	if err := c.v.r.checkRoom(len(entries) * ReceiptBytes); err != nil {
		return err
	}
	return c.v.opts.Store.AddReceipts(p, entries)
}

// DropUnshared removes this node's proposals for keys of which no other owner has a record, provided that
// all of them are among the sources. Such a proposal was never chosen, or it is from a disk snapshot
// and a unanimous round has replaced it since.
func (c *VoteCopy) DropUnshared(sources []string) error {
	self := c.v.r.opts.Self
	for id := range c.unshared {
		ks, ok := c.view.StoredByID(id.tree.Keyspace)
		if !ok || len(c.view.Established(id.tree.Partition, ks).Owners) == 1 {
			continue // with a single owner, its vote alone has chosen the proposal
		}
		answered := func(owner string) bool { return owner == self || slices.Contains(sources, owner) }
		if !slicesx.All(c.view.Owners(id.tree.Partition, ks), answered) {
			continue // the missing owner may have a record
		}
		// A proposal that this process has accepted may still be on its way to the other owners.
		isOld := func(paxos.Record) bool { return !c.v.opts.MayVote(id.tree) || c.v.hasInheritedProposal(id.ref()) }
		if err := c.update(id.ref(), paxos.Record{}, isOld); err != nil {
			return err
		}
	}
	return nil
}

// Finish adopts the doubtful proposals that several owners have, and makes the copy durable.
func (c *VoteCopy) Finish(ctx context.Context) error {
	if err := c.adoptShared(); err != nil {
		return err
	}
	return c.v.opts.Store.Flush(ctx)
}

// update stores r as a key's record if replaces returns true for the present one. A corrupt record counts
// as absent.
func (c *VoteCopy) update(ref store.Ref, r paxos.Record, replaces func(own paxos.Record) bool) error {
	v := c.v
	defer v.lock(ref)()
	if v.r.opts.View().Rings() != c.view.Rings() {
		return errOtherRings()
	}
	own, err := v.load(c.view, ref, 0)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return err
	}
	if !replaces(own) {
		return nil
	}
	return v.save(c.view, ref, r)
}
