package wire

import (
	"encoding/binary"
	"slices"

	"dynamo/node/model/causal"
)

// Kind implements Message.
func (*ReceiptsCheck) Kind() Kind      { return KindReceiptsCheck }
func (*ReceiptsCheckReply) Kind() Kind { return KindReceiptsCheckReply }

// ReceiptsCheck asks a node which writes of a batch have left a receipt there.
//
//	receiptsCheck := uvarint count  count * (target  16 bytes write id)
type ReceiptsCheck struct{ Writes []KeyedWrite }

// KeyedWrite names a write with an idempotency key.
type KeyedWrite struct {
	Target
	ID causal.WriteID
}

// minKeyedWriteBytes is the size of an encoded KeyedWrite with an empty keyspace name and key.
const minKeyedWriteBytes = 1 + 8 + 1 + len(causal.WriteID{})

// AppendTo implements Message.
func (m *ReceiptsCheck) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Writes)))
	for i := range m.Writes {
		dst = m.Writes[i].appendTo(dst)
		dst = append(dst, m.Writes[i].ID[:]...)
	}
	return dst
}

func (d *Decoder) receiptsCheck() *ReceiptsCheck {
	m := &ReceiptsCheck{}
	n := d.Count(minKeyedWriteBytes)
	m.Writes = slices.Grow(m.Writes, min(n, MaxBatchItems))
	for range n {
		m.Writes = append(m.Writes, KeyedWrite{d.target(), causal.WriteID(d.hash())})
	}
	return m
}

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
//
//	receiptsCheckReply := uvarint count  count * u8 state
type ReceiptsCheckReply struct{ States []ReceiptState }

// AppendTo implements Message.
func (m *ReceiptsCheckReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.States)))
	for _, state := range m.States {
		dst = append(dst, byte(state))
	}
	return dst
}

func (d *Decoder) receiptsCheckReply() *ReceiptsCheckReply {
	m := &ReceiptsCheckReply{}
	for _, state := range d.Take(uint64(d.Count(1))) {
		if ReceiptState(state) > ReceiptCatchingUp {
			d.Fail("unknown receipt state")
		}
		m.States = append(m.States, ReceiptState(state))
	}
	return m
}

// appendReceiptLists appends one list of receipts for each item of a message. Their number is implied.
func appendReceiptLists(dst []byte, lists [][]causal.Receipt) []byte {
	for _, receipts := range lists {
		dst = appendReceipts(dst, receipts)
	}
	return dst
}

// receiptLists reads the optional end of a message with n items. At least one list must have a receipt.
func (d *Decoder) receiptLists(n int) [][]causal.Receipt {
	if d.Len() == 0 {
		return nil
	}
	lists := make([][]causal.Receipt, n)
	total := 0
	for i := range lists {
		lists[i] = d.receipts()
		total += len(lists[i])
	}
	if total == 0 {
		d.Fail("no receipts")
	}
	return lists
}
