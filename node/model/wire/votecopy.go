package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/ring"
)

// Kind implements Message.
func (*VoteBarrier) Kind() Kind      { return KindVoteBarrier }
func (*VoteBarrierReply) Kind() Kind { return KindVoteBarrierReply }
func (*VotesGet) Kind() Kind         { return KindVotesGet }
func (*ReceiptsGet) Kind() Kind      { return KindReceiptsGet }
func (*MissedReceipts) Kind() Kind   { return KindMissedReceipts }
func (*ReceiptsPage) Kind() Kind     { return KindReceiptsPage }
func (*VotesReply) Kind() Kind       { return KindVotesReply }

// VoteBarrier asks a node to finish the rounds that it has begun as a proposer. It has no body.
type VoteBarrier struct{}

// AppendTo implements Message.
func (*VoteBarrier) AppendTo(dst []byte) []byte { return dst }

// VoteBarrierReply answers VoteBarrier.
//
//	voteBarrierReply := u8 flags (1 active, 2 recovering, 4 lost)  bytes rings  uvarint mark
type VoteBarrierReply struct {
	// Active is always true. The previous release expects its bit.
	Active bool
	// Recovering and Lost mean that the node's votes may be outdated, after an unclean shutdown, or
	// incomplete, because its disk is new.
	Recovering, Lost bool
	// Rings are the rings that were active on the node before the barrier.
	Rings string
	// Mark is always 0. The previous release expects its byte.
	Mark uint64
}

// AppendTo implements Message.
func (m *VoteBarrierReply) AppendTo(dst []byte) []byte {
	return binary.AppendUvarint(AppendBytes(AppendFlags(dst, m.Active, m.Recovering, m.Lost), m.Rings), m.Mark)
}

func (d *Decoder) voteBarrierReply() *VoteBarrierReply {
	f := d.Flags(3)
	return &VoteBarrierReply{f&1 != 0, f&2 != 0, f&4 != 0, d.String(), d.ballot()}
}

// VoteKey names the record of a key.
//
//	voteKey := tree  bytes key
type VoteKey struct {
	Tree
	Key []byte
}

func (k *VoteKey) appendTo(dst []byte) []byte { return AppendBytes(k.Tree.appendTo(dst), k.Key) }

func (d *Decoder) voteKey() VoteKey { return VoteKey{d.tree(), d.Key()} }

// VotesGet asks for a page of a node's records of the keys that the sender owns.
//
//	votesGet := bytes rings  voteKey after
type VotesGet struct {
	Rings string
	// After is zero for the first page.
	After VoteKey
}

// AppendTo implements Message.
func (m *VotesGet) AppendTo(dst []byte) []byte { return m.After.appendTo(AppendBytes(dst, m.Rings)) }

// VoteEntry is the record of a key.
type VoteEntry struct {
	VoteKey
	paxos.Record
}

// VotesReply answers VotesGet.
//
//	votesReply := u8 flags (1 more)  uvarint promised  voteKey last  uvarint count
//	              count * (voteKey  uvarint ballot  bytes proposal)
type VotesReply struct {
	// More means that the next page starts after Last.
	More bool
	// Promised is at least every ballot that the node has promised.
	Promised uint64
	Last     VoteKey
	Entries  []VoteEntry
}

// AppendTo implements Message.
func (m *VotesReply) AppendTo(dst []byte) []byte {
	dst = m.Last.appendTo(binary.AppendUvarint(AppendFlags(dst, m.More), m.Promised))
	dst = binary.AppendUvarint(dst, uint64(len(m.Entries)))
	for _, e := range m.Entries {
		dst = AppendBytes(binary.AppendUvarint(e.appendTo(dst), e.Ballot), e.Proposal)
	}
	return dst
}

func (d *Decoder) votesReply() *VotesReply {
	m := &VotesReply{More: d.Flags(1) != 0, Promised: d.ballot(), Last: d.voteKey()}
	for n := d.Count(treeBytes + 3); n > 0 && d.err == nil; n-- {
		m.Entries = append(m.Entries, VoteEntry{d.voteKey(), paxos.Record{Ballot: d.ballot(), Proposal: d.Blob()}})
	}
	return m
}

// ReceiptsGet asks for a page of a node's receipts of a partition.
//
//	receiptsGet := uvarint partition  bytes after
type ReceiptsGet struct {
	Partition ring.Partition
	// After is empty, or the Next of the previous page.
	After []byte
}

// AppendTo implements Message.
func (m *ReceiptsGet) AppendTo(dst []byte) []byte {
	return AppendBytes(binary.AppendUvarint(dst, uint64(m.Partition)), m.After)
}

// MissedReceipts asks for a page of a node's receipts of some keys, except those that the sender has.
//
//	missedReceipts := tree  bytes after  uvarint count  count * (bytes key  dots)
type MissedReceipts struct {
	Tree
	// After is empty, or the Next of the previous page.
	After []byte
	Keys  []KnownReceipts
}

// KnownReceipts names the receipts that a node has of a key, by the dots of their writes.
type KnownReceipts struct {
	Key  []byte
	Dots causal.Dots
}

// AppendTo implements Message.
func (m *MissedReceipts) AppendTo(dst []byte) []byte {
	return appendKnownReceipts(AppendBytes(m.appendTo(dst), m.After), m.Keys)
}

func appendKnownReceipts(dst []byte, keys []KnownReceipts) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(keys)))
	for _, k := range keys {
		dst = causal.AppendDots(AppendBytes(dst, k.Key), k.Dots)
	}
	return dst
}

func (d *Decoder) missedReceipts() *MissedReceipts {
	return &MissedReceipts{Tree: d.tree(), After: d.Key(), Keys: d.knownReceipts()}
}

func (d *Decoder) knownReceipts() (keys []KnownReceipts) {
	for n := d.Count(2); n > 0 && d.err == nil; n-- {
		keys = append(keys, KnownReceipts{Key: d.Key(), Dots: d.dots()})
	}
	return keys
}

// ReceiptEntry is a receipt with the part of its database key that is the same on all nodes.
type ReceiptEntry struct {
	KeyspaceID uint64
	// Hashes are those of the key, and of the key with the write id.
	Hashes  [16]byte
	Receipt causal.Receipt
}

// ReceiptsPage answers ReceiptsGet and MissedReceipts.
//
//	receiptsPage := bytes next  uvarint count  count * (u64 keyspace  16 bytes hashes  receipt)
type ReceiptsPage struct {
	// Next is empty on the last page.
	Next    []byte
	Entries []ReceiptEntry
}

// AppendTo implements Message.
func (m *ReceiptsPage) AppendTo(dst []byte) []byte {
	return appendReceiptEntries(AppendBytes(dst, m.Next), m.Entries)
}

func appendReceiptEntries(dst []byte, entries []ReceiptEntry) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(entries)))
	for _, e := range entries {
		dst = causal.AppendReceipt(append(binary.BigEndian.AppendUint64(dst, e.KeyspaceID), e.Hashes[:]...), e.Receipt)
	}
	return dst
}

func (d *Decoder) receiptsPage() *ReceiptsPage {
	return &ReceiptsPage{Next: d.Key(), Entries: d.receiptEntries()}
}

func (d *Decoder) receiptEntries() (entries []ReceiptEntry) {
	for n := d.Count(8 + 16); n > 0 && d.err == nil; n-- {
		e := ReceiptEntry{KeyspaceID: d.Uint64()}
		copy(e.Hashes[:], d.Take(uint64(len(e.Hashes))))
		e.Receipt = d.receipt()
		entries = append(entries, e)
	}
	return entries
}
