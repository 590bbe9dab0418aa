package wire

import "dynamo/node/model/causal"

// Keys lists a node's live keys of a keyspace in byte order, without their objects. A node that
// is rebuilding its key lists answers not_ready.
type Keys struct {
	Keyspace   string
	KeyspaceID uint64
	Prefix     []byte
	// After is the exclusive start key, or nil.
	After []byte
	Limit int
	// Siblings selects keys with more than one version, counting tombstones.
	Siblings bool
}

func (m *Keys) code(c *codec) {
	c.flags(&m.Siblings)
	c.string(&m.Keyspace)
	c.u64(&m.KeyspaceID)
	c.key(&m.Prefix)
	c.key(&m.After)
	c.varint(&m.Limit)
}

// KeysReply answers Keys.
type KeysReply struct {
	Keys []ListedKey
	// More means that more keys follow. Keys is then not empty.
	More bool
	// Unsure, CatchingUp and Full are as in ReadReply.
	Unsure, CatchingUp, Full bool
}

func (m *KeysReply) code(c *codec) {
	c.flags(&m.More, &m.Unsure, &m.CatchingUp, &m.Full)
	for k := range each(c, &m.Keys, 2+len(causal.Hash{})) {
		c.key(&k.Key)
		c.fixed(k.Hash[:])
		c.flags(&k.Siblings)
	}
	c.check(!m.More || len(m.Keys) > 0, "empty page before the end")
}

// ListedKey is a key with the hash of its object.
type ListedKey struct {
	Key      []byte
	Hash     causal.Hash
	Siblings bool
}

// Kind implements Message.
func (*Keys) Kind() Kind      { return KindKeys }
func (*KeysReply) Kind() Kind { return KindKeysReply }

// AppendTo implements Message.
func (m *Keys) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *KeysReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
