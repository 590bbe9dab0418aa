package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// This file has the messages of a wipe check, in which a node gives the other members everything that
// they lack.

// Kind implements Message.
func (*WipeCheck) Kind() Kind        { return KindWipeCheck }
func (*WipeCheckReply) Kind() Kind   { return KindWipeCheckReply }
func (*MissingDots) Kind() Kind      { return KindMissingDots }
func (*MissingDotsReply) Kind() Kind { return KindMissingDotsReply }
func (*VersionsPut) Kind() Kind      { return KindVersionsPut }
func (*ReceiptsPut) Kind() Kind      { return KindReceiptsPut }
func (*ModuleFetch) Kind() Kind      { return KindModuleFetch }

// WipeCheck starts a wipe check on a node, or asks for its result. The node answers at once.
//
//	wipeCheck := bytes id
type WipeCheck struct {
	// ID is empty to start a check, and otherwise that of an earlier reply.
	ID string
}

// AppendTo implements Message.
func (m *WipeCheck) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.ID) }

// WipeCheckReply answers WipeCheck.
//
//	wipeCheckReply := u8 flags (1 done)  bytes id  bytes failure
type WipeCheckReply struct {
	Done bool
	ID   string
	// Failure says why a finished check has failed. It is empty after a success.
	Failure string
}

// AppendTo implements Message.
func (m *WipeCheckReply) AppendTo(dst []byte) []byte {
	return AppendBytes(AppendBytes(AppendFlags(dst, m.Done), m.ID), m.Failure)
}

func (d *Decoder) wipeCheckReply() *WipeCheckReply {
	return &WipeCheckReply{Done: d.Flags(1) != 0, ID: d.String(), Failure: string(d.Blob())}
}

// MissingDots asks a node which earlier versions of its keys it does not have.
//
//	missingDots := tree  bytes after
type MissingDots struct {
	Tree
	// After is empty, or the Next of the previous page.
	After []byte
}

// AppendTo implements Message.
func (m *MissingDots) AppendTo(dst []byte) []byte {
	return AppendBytes(m.Tree.appendTo(dst), m.After)
}

// KeyDots names versions of a key.
type KeyDots struct {
	Key  []byte
	Dots causal.Dots
}

// MissingDotsReply answers MissingDots.
//
//	missingDotsReply := bytes next  uvarint count  count * (bytes key  dots)
type MissingDotsReply struct {
	// Next is empty on the last page.
	Next []byte
	Keys []KeyDots
}

// AppendTo implements Message.
func (m *MissingDotsReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendBytes(dst, m.Next), uint64(len(m.Keys)))
	for _, k := range m.Keys {
		dst = causal.AppendDots(AppendBytes(dst, k.Key), k.Dots)
	}
	return dst
}

func (d *Decoder) missingDotsReply() *MissingDotsReply {
	m := &MissingDotsReply{Next: d.Key()}
	for n := d.Count(2); n > 0 && d.err == nil; n-- {
		m.Keys = append(m.Keys, KeyDots{Key: d.Key(), Dots: d.dots()})
	}
	return m
}

// VersionsPut adds versions of a key to a node's version log, durably.
//
//	versionsPut := target  blobs
type VersionsPut struct {
	Target
	// Entries are log entries, as in HistoryReply.
	Entries [][]byte
}

// AppendTo implements Message.
func (m *VersionsPut) AppendTo(dst []byte) []byte {
	return appendBlobs(m.Target.appendTo(dst), m.Entries)
}

// ReceiptsPut adds receipts of a partition to those of a node, durably.
//
//	receiptsPut := uvarint partition  uvarint count  count * (u64 keyspace  16 bytes hashes  receipt)
type ReceiptsPut struct {
	Partition ring.Partition
	Entries   []ReceiptEntry
}

// AppendTo implements Message.
func (m *ReceiptsPut) AppendTo(dst []byte) []byte {
	return appendReceiptEntries(binary.AppendUvarint(dst, uint64(m.Partition)), m.Entries)
}

func (d *Decoder) receiptsPut() *ReceiptsPut {
	return &ReceiptsPut{Partition: ring.Partition(d.Uint32()), Entries: d.receiptEntries()}
}

// ModuleFetch makes a node fetch and store a resolver's module, configuration or manifest, unless it
// has it. The node does not compile it.
//
//	moduleFetch := 32 bytes sha256
type ModuleFetch struct{ SHA256 [32]byte }

// AppendTo implements Message.
func (m *ModuleFetch) AppendTo(dst []byte) []byte { return append(dst, m.SHA256[:]...) }

func (d *Decoder) moduleFetch() *ModuleFetch {
	m := &ModuleFetch{}
	copy(m.SHA256[:], d.Take(uint64(len(m.SHA256))))
	return m
}
