package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Keys lists a node's live keys of a keyspace in byte order, without their objects. A node that
// is rebuilding its key lists answers not_ready.
//
//	keys := u8 flags (1 siblings)  bytes keyspace  u64 keyspaceID  bytes prefix  bytes after  varint limit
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

// KeysReply answers Keys.
//
//	keysReply := u8 flags (1 more, 2 unsure, 4 catching up, 8 full)  uvarint count  count * (bytes key  16 bytes hash  u8 flags (1 siblings))
type KeysReply struct {
	Keys []ListedKey
	// More means that more keys follow. Keys is then not empty.
	More bool
	// Unsure, CatchingUp and Full are as in ReadReply.
	Unsure, CatchingUp, Full bool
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
func (m *Keys) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendBytes(AppendFlags(dst, m.Siblings), m.Keyspace), m.KeyspaceID)
	return AppendInt(AppendBytes(AppendBytes(dst, m.Prefix), m.After), m.Limit)
}

func (d *Decoder) keysRequest() *Keys {
	return &Keys{Siblings: d.Flags(1) != 0, Keyspace: d.String(), KeyspaceID: d.Uint64(), Prefix: d.Key(), After: d.Key(), Limit: d.Int()}
}

// AppendTo implements Message.
func (m *KeysReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.More, m.Unsure, m.CatchingUp, m.Full), uint64(len(m.Keys)))
	for _, k := range m.Keys {
		dst = AppendFlags(append(AppendBytes(dst, k.Key), k.Hash[:]...), k.Siblings)
	}
	return dst
}

func (d *Decoder) keysReply() *KeysReply {
	f := d.Flags(4)
	m := &KeysReply{More: f&1 != 0, Unsure: f&2 != 0, CatchingUp: f&4 != 0, Full: f&8 != 0}
	for n := d.Count(2 + len(causal.Hash{})); n > 0 && d.err == nil; n-- {
		m.Keys = append(m.Keys, ListedKey{d.Key(), d.hash(), d.Flags(1) != 0})
	}
	if m.More && len(m.Keys) == 0 {
		d.Fail("empty page before the end")
	}
	return m
}
