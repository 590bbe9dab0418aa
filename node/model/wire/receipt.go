package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Kind implements Message.
func (*Receipts) Kind() Kind      { return KindReceipts }
func (*ReceiptsReply) Kind() Kind { return KindReceiptsReply }

// Receipts asks a node for its receipts of some writes of a key.
//
//	receipts := target  uvarint count  count * (16 bytes write id)
type Receipts struct {
	Target
	IDs []causal.WriteID
}

// AppendTo implements Message.
func (m *Receipts) AppendTo(dst []byte) []byte {
	return appendWriteIDs(m.Target.appendTo(dst), m.IDs)
}

func (d *Decoder) receiptsRequest() *Receipts { return &Receipts{d.target(), d.writeIDs()} }

func appendWriteIDs(dst []byte, ids []causal.WriteID) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = append(dst, id[:]...)
	}
	return dst
}

func (d *Decoder) writeIDs() (ids []causal.WriteID) {
	for range d.Count(len(causal.WriteID{})) {
		ids = append(ids, causal.WriteID(d.hash()))
	}
	return ids
}

// ReceiptsReply answers Receipts.
//
//	receiptsReply := u8 flags (1 unsure, 2 catching up)  bytes object  uvarint count  count * receipt
type ReceiptsReply struct {
	// Unsure and CatchingUp are as in ReadReply.
	Unsure, CatchingUp bool
	// Object is the node's copy of the key, with its hints. It is empty unless there are receipts.
	Object   []byte
	Receipts []causal.Receipt
}

// AppendTo implements Message.
func (m *ReceiptsReply) AppendTo(dst []byte) []byte {
	return appendReceipts(AppendBytes(AppendFlags(dst, m.Unsure, m.CatchingUp), m.Object), m.Receipts)
}

func (d *Decoder) receiptsReply() *ReceiptsReply {
	f := d.Flags(2)
	return &ReceiptsReply{f&1 != 0, f&2 != 0, d.Blob(), d.receipts()}
}
