package wire

import "dynamo/node/model/causal"

// ReceiptsCheck asks a node which writes of a batch have left a receipt there.
type ReceiptsCheck struct{ Writes []KeyedWrite }

func (m *ReceiptsCheck) code(c *codec) {
	for w := range each(c, &m.Writes, minKeyedWriteBytes) {
		w.Target.code(c)
		c.fixed(w.ID[:])
	}
}

// KeyedWrite names a write with an idempotency key.
type KeyedWrite struct {
	Target
	ID causal.WriteID
}

// minKeyedWriteBytes is the size of an encoded KeyedWrite with an empty keyspace name and key.
const minKeyedWriteBytes = 1 + 8 + 1 + len(causal.WriteID{})

func (m *ReceiptsCheck) valueBytes() (n int) {
	for i := range m.Writes {
		n += minKeyedWriteBytes + len(m.Writes[i].Keyspace) + len(m.Writes[i].Key)
	}
	return n
}

// ReceiptState is what a node knows about the receipt of a write.
type ReceiptState uint8

const (
	// ReceiptAbsent means that the node has not stored the write.
	ReceiptAbsent ReceiptState = iota
	// ReceiptUnsure means that the node has no receipt, but may have lost it; see ReceiptsReply.Unsure.
	ReceiptUnsure
	// ReceiptPresent means that the node has a receipt, or has failed to look for it.
	ReceiptPresent
	// ReceiptCatchingUp is like ReceiptAbsent, from a node that is catching up; see ReceiptsReply.CatchingUp.
	ReceiptCatchingUp
)

// ReceiptsCheckReply has one state for each write of a ReceiptsCheck.
type ReceiptsCheckReply struct{ States []ReceiptState }

func (m *ReceiptsCheckReply) code(c *codec) {
	for state := range each(c, &m.States, 1) {
		bounded(c, state, ReceiptCatchingUp)
	}
}

// Kind implements Message.
func (*ReceiptsCheck) Kind() Kind      { return KindReceiptsCheck }
func (*ReceiptsCheckReply) Kind() Kind { return KindReceiptsCheckReply }

// AppendTo implements Message.
func (m *ReceiptsCheck) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReceiptsCheckReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
