package wire

import "encoding/binary"

// FenceGet asks a node for the lowest generation that it accepts from the sender; see [SettleFence].
type FenceGet struct{}

// Kind implements Message.
func (*FenceGet) Kind() Kind { return KindFenceGet }

// AppendTo implements Message.
func (*FenceGet) AppendTo(dst []byte) []byte { return dst }

// FenceReply answers FenceGet: uvarint generation.
type FenceReply struct{ Generation uint64 }

// Kind implements Message.
func (*FenceReply) Kind() Kind { return KindFenceReply }

// AppendTo implements Message.
func (m *FenceReply) AppendTo(dst []byte) []byte { return binary.AppendUvarint(dst, m.Generation) }
