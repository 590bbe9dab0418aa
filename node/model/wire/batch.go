package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Kind implements Message.
func (*ReadMany) Kind() Kind      { return KindReadMany }
func (*ReadManyReply) Kind() Kind { return KindReadManyReply }
func (*Mint) Kind() Kind          { return KindMint }
func (*MintReply) Kind() Kind     { return KindMintReply }

// AppendTo implements Message.
func (m *ReadMany) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReadManyReply) AppendTo(dst []byte) []byte { return encode(dst, m) }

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
//
//	mint := uvarint claim  items of change  [count * 16 bytes write id]
type Mint struct {
	Claim   uint64
	Changes []*Change
	// IDs, if not empty, has for each change the id of the receipt that it must leave, or zero. The sender
	// has already looked for these receipts on other nodes. The receiver cannot compute the id of a delete
	// whose context the sender has added.
	IDs []causal.WriteID
}

// AppendTo implements Message.
func (m *Mint) AppendTo(dst []byte) []byte {
	dst = appendItems(binary.AppendUvarint(dst, m.Claim), m.Changes)
	for i := range m.IDs {
		dst = append(dst, m.IDs[i][:]...)
	}
	return dst
}

func (d *Decoder) mint() *Mint {
	m := &Mint{Claim: d.Uvarint(), Changes: decodeItems(d, (*Decoder).change)}
	if d.Len() > 0 {
		for range m.Changes {
			m.IDs = append(m.IDs, causal.WriteID(d.hash()))
		}
	}
	return m
}

// MintReply has one result for each change of a Mint.
//
//	mintReply := items of minted  [count * receipts]
type MintReply struct {
	Results []*Minted
	// Receipts, if not empty, has the receipts of each result, and at least one. Only a Mint with IDs
	// leaves receipts.
	Receipts [][]causal.Receipt
}

// AppendTo implements Message.
func (m *MintReply) AppendTo(dst []byte) []byte {
	return appendReceiptLists(appendItems(dst, m.Results), m.Receipts)
}

func (d *Decoder) mintReply() *MintReply {
	m := &MintReply{Results: decodeItems(d, (*Decoder).minted)}
	m.Receipts = d.receiptLists(len(m.Results))
	return m
}

// Minted is the result of one change. The zero value means that the node has declined the change and
// stored nothing.
//
//	minted := bytes object  bytes token  bytes etag  bytes inexact  uvarint expiresMs  [failure]
type Minted struct {
	Object               []byte
	Token, ETag, Inexact string
	ExpiresMs            uint64
	Failure              *Failure
}

// AppendTo appends the encoding of m.
func (m *Minted) AppendTo(dst []byte) []byte {
	dst = AppendBytes(AppendBytes(dst, m.Object), m.Token)
	dst = binary.AppendUvarint(AppendBytes(AppendBytes(dst, m.ETag), m.Inexact), m.ExpiresMs)
	if m.Failure != nil {
		dst = m.Failure.AppendTo(dst)
	}
	return dst
}

func (d *Decoder) minted() *Minted {
	m := &Minted{Object: d.Blob(), Token: string(d.Bytes(causal.MaxTokenBytes)), ETag: d.String(), Inexact: d.String(), ExpiresMs: d.Uvarint()}
	if d.Len() > 0 {
		m.Failure = d.failure()
	}
	return m
}

const itemLengthBytes = 4

func appendItems[T interface{ AppendTo([]byte) []byte }](dst []byte, items []T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(items)))
	for _, item := range items {
		start := len(dst)
		dst = item.AppendTo(append(dst, 0, 0, 0, 0))
		binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-itemLengthBytes))
	}
	return dst
}

func decodeItems[T any](d *Decoder, decode func(*Decoder) T) (items []T) {
	n := d.Count(itemLengthBytes)
	if n > MaxBatchItems {
		d.Fail("too many items")
	}
	var item Decoder
	for range n {
		length := d.Take(itemLengthBytes)
		if d.err != nil {
			return nil
		}
		item.b = d.Take(uint64(binary.BigEndian.Uint32(length)))
		items = append(items, decode(&item))
		if item.End() != nil {
			d.Fail("bad item")
		}
	}
	return items
}
