package wire

import (
	"math"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// This file has the messages of a wipe check, in which a node gives the other members everything that
// they lack.

// WipeCheck starts a wipe check on a node, or asks for its result. The node answers at once.
type WipeCheck struct {
	// ID is empty to start a check, and otherwise that of an earlier reply.
	ID string
}

func (m *WipeCheck) code(c *codec) { c.string(&m.ID) }

// WipeCheckReply answers WipeCheck.
type WipeCheckReply struct {
	Done bool
	ID   string
	// Failure says why a finished check has failed. It is empty after a success.
	Failure string
}

func (m *WipeCheckReply) code(c *codec) {
	c.flags(&m.Done)
	c.string(&m.ID)
	c.text(&m.Failure, math.MaxUint64)
}

// MissingDots asks a node which earlier versions of its keys it does not have.
type MissingDots struct {
	Tree
	// After is empty, or the Next of the previous page.
	After []byte
}

func (m *MissingDots) code(c *codec) {
	m.Tree.code(c)
	c.key(&m.After)
}

// KeyDots names versions of a key.
type KeyDots struct {
	Key  []byte
	Dots causal.Dots
}

// MissingDotsReply answers MissingDots.
type MissingDotsReply struct {
	// Next is empty on the last page.
	Next []byte
	Keys []KeyDots
}

func (m *MissingDotsReply) code(c *codec) {
	c.key(&m.Next)
	for k := range each(c, &m.Keys, 2) {
		c.key(&k.Key)
		c.dots(&k.Dots)
	}
}

// VersionsPut adds versions of a key to a node's version log, durably.
type VersionsPut struct {
	Target
	// Entries are log entries, as in HistoryReply.
	Entries [][]byte
}

func (m *VersionsPut) code(c *codec) {
	m.Target.code(c)
	c.logEntries(&m.Entries)
}

// ReceiptsPut adds receipts of a partition to those of a node, durably.
type ReceiptsPut struct {
	Partition ring.Partition
	Entries   []ReceiptEntry
}

func (m *ReceiptsPut) code(c *codec) {
	bounded(c, &m.Partition, math.MaxUint32)
	c.receiptEntries(&m.Entries)
}

// ModuleFetch makes a node fetch and store a resolver's module, configuration or manifest, unless it
// has it. The node does not compile it.
type ModuleFetch struct{ SHA256 [32]byte }

func (m *ModuleFetch) code(c *codec) { c.fixed(m.SHA256[:]) }

// Kind implements Message.
func (*WipeCheck) Kind() Kind        { return KindWipeCheck }
func (*WipeCheckReply) Kind() Kind   { return KindWipeCheckReply }
func (*MissingDots) Kind() Kind      { return KindMissingDots }
func (*MissingDotsReply) Kind() Kind { return KindMissingDotsReply }
func (*VersionsPut) Kind() Kind      { return KindVersionsPut }
func (*ReceiptsPut) Kind() Kind      { return KindReceiptsPut }
func (*ModuleFetch) Kind() Kind      { return KindModuleFetch }

// AppendTo implements Message.
func (m *WipeCheck) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *WipeCheckReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *MissingDots) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *MissingDotsReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *VersionsPut) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReceiptsPut) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ModuleFetch) AppendTo(dst []byte) []byte      { return encode(dst, m) }
