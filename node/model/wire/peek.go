package wire

import "dynamo/node/model/causal"

// PeekedRead is a Read whose fields alias the message.
type PeekedRead struct {
	Keyspace, Key           []byte
	KeyspaceID              uint64
	Hints, WantObject, Bare bool
	Known                   causal.Hash
	// AcceptsPacked means that Read.Have is not empty.
	AcceptsPacked bool
	Receipts      []causal.WriteID
}

// PeekRead decodes a Read without allocating, unless it has dots or write ids. It returns false if the message is
// malformed.
func PeekRead(b []byte) (m PeekedRead, ok bool) {
	d := Decoder{b: b}
	f := d.Flags(5)
	m.Hints, m.WantObject, m.Bare = f&1 != 0, f&2 != 0, f&4 != 0
	m.Keyspace, m.KeyspaceID, m.Key = d.Bytes(maxStringBytes), d.Uint64(), d.Key()
	copy(m.Known[:], d.Take(uint64(len(m.Known))))
	if f&8 != 0 {
		m.AcceptsPacked = !d.heldDots().Empty()
	}
	if f&16 != 0 {
		m.Receipts = d.wantedReceipts()
	}
	return m, d.err == nil && len(d.b) == 0
}

// PeekedApply is an Apply whose fields alias the message.
type PeekedApply struct {
	Keyspace, Key, HintFor, Object []byte
	KeyspaceID, Generation         uint64
	Buffered                       bool
	Receipts                       []causal.Receipt
	Whole                          causal.Hash
}

// PeekApply reads an Apply without allocating, unless it has receipts. It reports false if the message is
// malformed or has a log.
func PeekApply(b []byte) (m PeekedApply, ok bool) {
	d := Decoder{b: b}
	f := d.Flags(5)
	if hasLog := f&4 != 0; hasLog {
		return m, false
	}
	m.Buffered = f&1 != 0
	m.Keyspace, m.KeyspaceID, m.Key = d.Bytes(maxStringBytes), d.Uint64(), d.Key()
	m.HintFor, m.Object = d.Bytes(maxStringBytes), d.Blob()
	if f&2 != 0 {
		m.Generation = d.Uvarint()
	}
	if f&8 != 0 {
		m.Receipts = d.receipts()
	}
	if f&16 != 0 {
		m.Whole = d.hash()
	}
	canonical := f&2 != 0 == (m.Generation != 0) && f&8 != 0 == (len(m.Receipts) > 0) && f&16 != 0 == (m.Whole != causal.Hash{})
	return m, d.err == nil && len(d.b) == 0 && canonical
}
