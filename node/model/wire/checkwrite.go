package wire

import "dynamo/node/model/causal"

// CheckWrite asks whether the keyspace's resolver accepts a write, on behalf of a node that lacks the module. It stores
// nothing. The reply is an Ack, or the failure that the client gets. A receiver that lacks the module too answers
// not_ready at once.
type CheckWrite struct {
	Target
	// Module is the version of the resolver that is active on the sender.
	Module [32]byte
	// Operation asks whether the resolver has an update function. Otherwise Value is checked.
	Operation bool
	Value     causal.Value
	// Always checks the value even if the resolver has no validate function.
	Always bool
}

func (m *CheckWrite) code(c *codec) {
	c.flags(&m.Operation, &m.Always)
	m.Target.code(c)
	c.fixed(m.Module[:])
	c.fullValue(&m.Value)
}

func (m *CheckWrite) valueBytes() int { return len(m.Value.Bytes) }

// Kind implements Message.
func (*CheckWrite) Kind() Kind { return KindCheckWrite }

// AppendTo implements Message.
func (m *CheckWrite) AppendTo(dst []byte) []byte { return encode(dst, m) }
