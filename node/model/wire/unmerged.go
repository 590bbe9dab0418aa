package wire

import "math"

// Unmerged asks a member for the keys whose merge it has seen fail, and which still have those siblings. The member
// runs no resolver for it.
type Unmerged struct{ Keyspace string }

func (m *Unmerged) code(c *codec) { c.string(&m.Keyspace) }

// UnmergedReply answers Unmerged.
type UnmergedReply struct{ Keys []UnmergedKey }

func (m *UnmergedReply) code(c *codec) {
	for k := range each(c, &m.Keys, 4) {
		c.key(&k.Key)
		c.string(&k.Why)
		bounded(c, &k.Siblings, math.MaxUint32)
		c.uvarint(&k.SinceMs)
	}
}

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
func (*Unmerged) Kind() Kind      { return KindUnmerged }
func (*UnmergedReply) Kind() Kind { return KindUnmergedReply }

// AppendTo implements Message.
func (m *Unmerged) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *UnmergedReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
