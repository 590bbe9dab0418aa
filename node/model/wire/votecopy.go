package wire

import (
	"math"

	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/ring"
)

// VoteBarrier asks a node to finish the rounds that it has begun as a proposer.
type VoteBarrier struct{}

// VoteBarrierReply answers VoteBarrier.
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

func (m *VoteBarrierReply) code(c *codec) {
	c.flags(&m.Active, &m.Recovering, &m.Lost)
	c.string(&m.Rings)
	c.ballot(&m.Mark)
}

// VoteKey names the record of a key.
type VoteKey struct {
	Tree
	Key []byte
}

func (k *VoteKey) code(c *codec) {
	k.Tree.code(c)
	c.key(&k.Key)
}

// VotesGet asks for a page of a node's records of the keys that the sender owns.
type VotesGet struct {
	Rings string
	// After is zero for the first page.
	After VoteKey
}

func (m *VotesGet) code(c *codec) {
	c.string(&m.Rings)
	m.After.code(c)
}

// VoteEntry is the record of a key.
type VoteEntry struct {
	VoteKey
	paxos.Record
}

// VotesReply answers VotesGet.
type VotesReply struct {
	// More means that the next page starts after Last.
	More bool
	// Promised is at least every ballot that the node has promised.
	Promised uint64
	Last     VoteKey
	Entries  []VoteEntry
}

func (m *VotesReply) code(c *codec) {
	c.flags(&m.More)
	c.ballot(&m.Promised)
	m.Last.code(c)
	for e := range each(c, &m.Entries, treeBytes+3) {
		e.VoteKey.code(c)
		c.ballot(&e.Ballot)
		c.blob(&e.Proposal)
	}
}

// ReceiptsGet asks for a page of a node's receipts of a partition.
type ReceiptsGet struct {
	Partition ring.Partition
	// After is empty, or the Next of the previous page.
	After []byte
}

func (m *ReceiptsGet) code(c *codec) {
	bounded(c, &m.Partition, math.MaxUint32)
	c.key(&m.After)
}

// MissedReceipts asks for a page of a node's receipts of some keys, except those that the sender has.
type MissedReceipts struct {
	Tree
	// After is empty, or the Next of the previous page.
	After []byte
	Keys  []KnownReceipts
}

func (m *MissedReceipts) code(c *codec) {
	m.Tree.code(c)
	c.key(&m.After)
	c.knownReceipts(&m.Keys)
}

// KnownReceipts names the receipts that a node has of a key, by the dots of their writes.
type KnownReceipts struct {
	Key  []byte
	Dots causal.Dots
}

func (c *codec) knownReceipts(list *[]KnownReceipts) {
	for k := range each(c, list, 2) {
		c.key(&k.Key)
		c.dots(&k.Dots)
	}
}

// ReceiptEntry is a receipt with the part of its database key that is the same on all nodes.
type ReceiptEntry struct {
	KeyspaceID uint64
	// Hashes are those of the key, and of the key with the write id.
	Hashes  [16]byte
	Receipt causal.Receipt
}

func (c *codec) receiptEntries(list *[]ReceiptEntry) {
	for e := range each(c, list, 8+16) {
		c.u64(&e.KeyspaceID)
		c.fixed(e.Hashes[:])
		c.receipt(&e.Receipt)
	}
}

// ReceiptsPage answers ReceiptsGet and MissedReceipts.
type ReceiptsPage struct {
	// Next is empty on the last page.
	Next    []byte
	Entries []ReceiptEntry
}

func (m *ReceiptsPage) code(c *codec) {
	c.key(&m.Next)
	c.receiptEntries(&m.Entries)
}

// Kind implements Message.
func (*VoteBarrier) Kind() Kind      { return KindVoteBarrier }
func (*VoteBarrierReply) Kind() Kind { return KindVoteBarrierReply }
func (*VotesGet) Kind() Kind         { return KindVotesGet }
func (*VotesReply) Kind() Kind       { return KindVotesReply }
func (*ReceiptsGet) Kind() Kind      { return KindReceiptsGet }
func (*MissedReceipts) Kind() Kind   { return KindMissedReceipts }
func (*ReceiptsPage) Kind() Kind     { return KindReceiptsPage }

// AppendTo implements Message.
func (*VoteBarrier) AppendTo(dst []byte) []byte        { return dst }
func (m *VoteBarrierReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *VotesGet) AppendTo(dst []byte) []byte         { return encode(dst, m) }
func (m *VotesReply) AppendTo(dst []byte) []byte       { return encode(dst, m) }
func (m *ReceiptsGet) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *MissedReceipts) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *ReceiptsPage) AppendTo(dst []byte) []byte     { return encode(dst, m) }
