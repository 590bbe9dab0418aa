package wire

// PauseWrites asks a member to hold back new writes of a keyspace, and to finish its running requests. It replaces
// the pause with the same ID, so Millis 0 ends that. The reply is Ack.
type PauseWrites struct{ KeyspaceID, ID, Millis uint64 }

func (m *PauseWrites) code(c *codec) {
	c.u64(&m.KeyspaceID)
	c.u64(&m.ID)
	c.uvarint(&m.Millis)
}

// Roots asks a member which copies of a keyspace it has.
type Roots struct{ KeyspaceID uint64 }

func (m *Roots) code(c *codec) { c.u64(&m.KeyspaceID) }

// RootsReply answers Roots.
type RootsReply struct {
	// HasHints means that the member keeps hints of the keyspace, and IsUnsound that it is rebuilding one of its trees.
	HasHints, IsUnsound bool
	// Roots are those of the trees that are not empty.
	Roots []TreeRoot
}

func (m *RootsReply) code(c *codec) {
	c.flags(&m.HasHints, &m.IsUnsound)
	c.roots(&m.Roots)
}

// Kind implements Message.
func (*PauseWrites) Kind() Kind { return KindPauseWrites }
func (*Roots) Kind() Kind       { return KindRoots }
func (*RootsReply) Kind() Kind  { return KindRootsReply }

// AppendTo implements Message.
func (m *PauseWrites) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *Roots) AppendTo(dst []byte) []byte       { return encode(dst, m) }
func (m *RootsReply) AppendTo(dst []byte) []byte  { return encode(dst, m) }
