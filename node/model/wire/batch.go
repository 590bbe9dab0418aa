package wire

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// Kind implements Message.
func (*ReadMany) Kind() Kind      { return KindReadMany }
func (*ReadManyReply) Kind() Kind { return KindReadManyReply }
func (*Mint) Kind() Kind          { return KindMint }
func (*MintReply) Kind() Kind     { return KindMintReply }

// AppendTo implements Message.
func (m *ReadMany) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReadManyReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *Mint) AppendTo(dst []byte) []byte          { return encode(dst, m) }
func (m *MintReply) AppendTo(dst []byte) []byte     { return encode(dst, m) }

// MaxBatchItems is the maximum number of keys in a ReadMany or Mint.
const MaxBatchItems = 4096

// ReadMany combines several reads.
type ReadMany struct{ Reads []*Read }

func (m *ReadMany) code(c *codec) {
	for read := range items(c, &m.Reads) {
		read.code(c)
	}
}

// ReadManyReply answers the first reads of a ReadMany: as many as fit, but at least one.
type ReadManyReply struct{ Replies []*ReadReply }

func (m *ReadManyReply) code(c *codec) {
	for reply := range items(c, &m.Replies) {
		reply.code(c)
	}
}

// Mint asks a primary to apply writes to its replicas and to return the resulting objects, which the
// sender then replicates. The reply does not wait for a sync. Mint is not idempotent, so the receiver
// must first get the sender's permission with a [Claim].
type Mint struct {
	Claim   uint64
	Changes []*Change
	// IDs, if not empty, has for each change the id of the receipt that it must leave, or zero. The sender
	// has already looked for these receipts on other nodes. The receiver cannot compute the id of a delete
	// whose context the sender has added.
	IDs []causal.WriteID
}

func (m *Mint) code(c *codec) {
	c.uvarint(&m.Claim)
	for change := range items(c, &m.Changes) {
		change.code(c)
	}
	if !c.more(len(m.IDs) > 0) {
		return
	}
	if c.decoding {
		m.IDs = make([]causal.WriteID, len(m.Changes))
	}
	for i := range m.IDs {
		c.fixed(m.IDs[i][:])
	}
}

// MintReply has one result for each change of a Mint.
type MintReply struct {
	Results []*Minted
	// Receipts, if not empty, has the receipts of each result, and at least one. Only a Mint with IDs
	// leaves receipts.
	Receipts [][]causal.Receipt
}

func (m *MintReply) code(c *codec) {
	for result := range items(c, &m.Results) {
		result.code(c)
	}
	c.receiptLists(&m.Receipts, len(m.Results))
}

// Minted is the result of one change. The zero value means that the node has declined the change and
// stored nothing.
type Minted struct {
	// Result has only the fields that a first attempt outside a queue can set, unless it is part of a RunResult.
	kv.Result
	Object  []byte
	Failure *Failure
}

func (m *Minted) code(c *codec) {
	c.blob(&m.Object)
	c.text(&m.Token, causal.MaxTokenBytes)
	c.string(&m.ETag)
	c.string(&m.Inexact)
	c.uvarint(&m.ExpiresMs)
	if optional(c, &m.Failure, c.more(m.Failure != nil)) {
		m.Failure.code(c)
	}
}
