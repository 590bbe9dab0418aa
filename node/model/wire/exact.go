package wire

import "dynamo/node/model/causal"

// Kind implements Message.
func (*Checkpoint) Kind() Kind   { return KindCheckpoint }
func (*History) Kind() Kind      { return KindHistory }
func (*HistoryReply) Kind() Kind { return KindHistoryReply }

// AppendTo implements Message.
func (m *Checkpoint) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *History) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *HistoryReply) AppendTo(dst []byte) []byte { return encode(dst, m) }

// Checkpoint asks a key's first reachable primary to store the merged value of siblings that can only
// be merged with the version log. It is idempotent.
type Checkpoint struct {
	Target
	// Heads are the siblings that the sender has read.
	Heads causal.Dots
}

func (m *Checkpoint) code(c *codec) {
	m.Target.code(c)
	c.dots(&m.Heads)
}

// History asks for versions of a key from the node's copies and its version log.
type History struct {
	Target
	Dots causal.Dots
	// Values asks for whole log entries instead of their summaries.
	Values bool
	// Packed asks for the entries as they are stored, so some may be deltas.
	Packed bool
}

func (m *History) code(c *codec) {
	c.flags(&m.Values, &m.Packed)
	m.Target.code(c)
	c.dots(&m.Dots)
}

// HistoryReply answers History.
type HistoryReply struct {
	// Dots are those that were found. Entries has an element for each, in the same order.
	Dots    causal.Dots
	Entries [][]byte
	// More is true if the reply is full; the node may have some of the other dots too.
	More bool
}

func (m *HistoryReply) code(c *codec) {
	c.flags(&m.More)
	c.dots(&m.Dots)
	c.logEntries(&m.Entries)
	n := uint64(len(m.Entries))
	c.check(!m.Dots.Exceeds(n) && m.Dots.Count() == n, "dots and entries do not match")
	c.check(!m.More || n > 0, "empty page before the end")
}
