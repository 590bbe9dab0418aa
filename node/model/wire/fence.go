package wire

// FenceGet asks a node for the lowest generation that it accepts from the sender; see [SettleFence].
type FenceGet struct{}

// FenceReply answers FenceGet.
type FenceReply struct{ Generation uint64 }

func (m *FenceReply) code(c *codec) { c.uvarint(&m.Generation) }

// Kind implements Message.
func (*FenceGet) Kind() Kind   { return KindFenceGet }
func (*FenceReply) Kind() Kind { return KindFenceReply }

// AppendTo implements Message.
func (*FenceGet) AppendTo(dst []byte) []byte     { return dst }
func (m *FenceReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
