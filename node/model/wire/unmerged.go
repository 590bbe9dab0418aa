package wire

import "encoding/binary"

// Unmerged asks a member for the keys whose merge it has seen fail, and which still have those siblings. The member
// runs no resolver for it.
//
//	unmerged := bytes keyspace
type Unmerged struct{ Keyspace string }

// UnmergedReply answers Unmerged.
//
//	unmergedReply := uvarint count  count * (bytes key  bytes why  uvarint siblings  uvarint sinceMs)
type UnmergedReply struct{ Keys []UnmergedKey }

// UnmergedKey is a key whose merge has failed.
type UnmergedKey struct {
	Key []byte
	// Why is the code of the failure.
	Why      string
	Siblings uint32
	// SinceMs is when the second oldest sibling was written.
	SinceMs uint64
}

// Kind implements Message.
func (*Unmerged) Kind() Kind { return KindUnmerged }

// Kind implements Message.
func (*UnmergedReply) Kind() Kind { return KindUnmergedReply }

// AppendTo implements Message.
func (m *Unmerged) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.Keyspace) }

// AppendTo implements Message.
func (m *UnmergedReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Keys)))
	for _, k := range m.Keys {
		dst = AppendBytes(AppendBytes(dst, k.Key), k.Why)
		dst = binary.AppendUvarint(dst, uint64(k.Siblings))
		dst = binary.AppendUvarint(dst, k.SinceMs)
	}
	return dst
}

func (d *Decoder) unmergedReply() *UnmergedReply {
	const minKeyBytes = 4
	m := &UnmergedReply{}
	for n := d.Count(minKeyBytes); n > 0 && d.err == nil; n-- {
		m.Keys = append(m.Keys, UnmergedKey{Key: d.Key(), Why: d.String(), Siblings: d.Uint32(), SinceMs: d.Uvarint()})
	}
	return m
}
