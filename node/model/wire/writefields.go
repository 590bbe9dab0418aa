package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// This file has the fields of the messages that carry a write or its result, which are coded by hand.

func (d *Decoder) dots() causal.Dots {
	dots, rest, err := causal.DecodeDots(d.b)
	d.b = rest
	if err != nil {
		d.Fail("bad dots")
	}
	return dots
}

func (t *Target) appendTo(dst []byte) []byte {
	dst = AppendBytes(dst, t.Keyspace)
	dst = binary.BigEndian.AppendUint64(dst, t.KeyspaceID)
	return AppendBytes(dst, t.Key)
}

func (d *Decoder) target() Target { return Target{d.String(), d.Uint64(), d.Key()} }

func (d *Decoder) failure() *Failure {
	f := d.Flags(2)
	return &Failure{problem.Error{Retryable: f&1 != 0, MaybeStored: f&2 != 0, Code: problem.Code(d.String()), Detail: d.String()}}
}

func appendReceipts(dst []byte, receipts []causal.Receipt) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(receipts)))
	for _, r := range receipts {
		dst = causal.AppendReceipt(dst, r)
	}
	return dst
}

func (d *Decoder) receipts() (out []causal.Receipt) {
	for n := d.Count(len(causal.WriteID{})); n > 0 && d.err == nil; n-- {
		out = append(out, d.receipt())
	}
	return out
}

func (d *Decoder) receipt() causal.Receipt {
	r, rest, err := causal.DecodeReceipt(d.b)
	d.b = rest
	if err != nil {
		d.Fail("bad receipt")
	}
	return r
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

func (d *Decoder) hash() (h causal.Hash) {
	copy(h[:], d.Take(uint64(len(h))))
	return h
}
