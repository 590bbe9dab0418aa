package wire

import "encoding/binary"

// PauseWrites asks a member to hold back new writes of a keyspace, and to finish its running requests. It replaces
// the pause with the same ID, so Millis 0 ends that. The reply is Ack.
//
//	pauseWrites := u64 keyspaceID  u64 id  uvarint millis
type PauseWrites struct{ KeyspaceID, ID, Millis uint64 }

// Roots asks a member which copies of a keyspace it has.
//
//	roots := u64 keyspaceID
type Roots struct{ KeyspaceID uint64 }

// RootsReply answers Roots.
//
//	rootsReply := u8 flags (1 hints, 2 unsound)  treeCompare
type RootsReply struct {
	// HasHints means that the member keeps hints of the keyspace, and IsUnsound that it is rebuilding one of its trees.
	HasHints, IsUnsound bool
	// Roots are those of the trees that are not empty.
	Roots []TreeRoot
}

// Kind implements Message.
func (*PauseWrites) Kind() Kind { return KindPauseWrites }

// Kind implements Message.
func (*Roots) Kind() Kind { return KindRoots }

// Kind implements Message.
func (*RootsReply) Kind() Kind { return KindRootsReply }

// AppendTo implements Message.
func (m *PauseWrites) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, m.KeyspaceID)
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(dst, m.ID), m.Millis)
}

// AppendTo implements Message.
func (m *Roots) AppendTo(dst []byte) []byte { return binary.BigEndian.AppendUint64(dst, m.KeyspaceID) }

// AppendTo implements Message.
func (m *RootsReply) AppendTo(dst []byte) []byte {
	return (&TreeCompare{m.Roots}).AppendTo(AppendFlags(dst, m.HasHints, m.IsUnsound))
}

func (d *Decoder) pauseWrites() *PauseWrites {
	return &PauseWrites{d.Uint64(), d.Uint64(), d.Uvarint()}
}

func (d *Decoder) rootsReply() *RootsReply {
	f := d.Flags(3)
	return &RootsReply{HasHints: f&1 != 0, IsUnsound: f&2 != 0, Roots: d.treeCompare().Roots}
}
