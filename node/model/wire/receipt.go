package wire

import "dynamo/node/model/causal"

// Receipts asks a node for its receipts of some writes of a key.
type Receipts struct {
	Target
	IDs []causal.WriteID
}

func (m *Receipts) code(c *codec) {
	m.Target.code(c)
	c.writeIDs(&m.IDs)
}

// ReceiptsReply answers Receipts.
type ReceiptsReply struct {
	// Unsure and CatchingUp are as in ReadReply.
	Unsure, CatchingUp bool
	// Object is the node's copy of the key, with its hints. It is empty unless there are receipts.
	Object   []byte
	Receipts []causal.Receipt
}

func (m *ReceiptsReply) code(c *codec) {
	c.flags(&m.Unsure, &m.CatchingUp)
	c.blob(&m.Object)
	c.receipts(&m.Receipts)
}

// Kind implements Message.
func (*Receipts) Kind() Kind      { return KindReceipts }
func (*ReceiptsReply) Kind() Kind { return KindReceiptsReply }

// AppendTo implements Message.
func (m *Receipts) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReceiptsReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
