package wire

// Complaint tells a node that it is slow for the sender.
type Complaint struct {
	// RoundTripMs is the shortest of the node's recent response times.
	RoundTripMs uint64
}

func (m *Complaint) code(c *codec) { c.uvarint(&m.RoundTripMs) }

// QueueNotice tells a node whether the sender has handed over its queues.
type QueueNotice struct{ HandedOver bool }

func (m *QueueNotice) code(c *codec) { c.flags(&m.HandedOver) }

// Kind implements Message.
func (*Complaint) Kind() Kind   { return KindComplaint }
func (*QueueNotice) Kind() Kind { return KindQueueNotice }

// AppendTo implements Message.
func (m *Complaint) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *QueueNotice) AppendTo(dst []byte) []byte { return encode(dst, m) }
