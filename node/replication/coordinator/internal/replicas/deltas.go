package replicas

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
)

// packWrite returns m, a message for written, with deltas. It reports false if they do not pay.
func (c *Client) packWrite(written replica.Written, m wire.Apply) (wire.Apply, bool) {
	isSmall := len(m.Object) < causal.MinPackedBytes && len(m.Log) == 0 && !written.Object.HasManyOperations()
	if isSmall {
		return wire.Apply{}, false
	}
	return written.Packed(m)
}

// heldValues are the values of a reader, from which replies may be deltas. A nil pointer has none.
type heldValues struct {
	object causal.Object
	dots   causal.Dots
}

// heldValuesOf returns the values of o, or nil if they are small or the cluster does not allow deltas.
func (c *Client) heldValuesOf(o causal.Object) *heldValues {
	dots := o.SourceDots()
	if dots.Empty() {
		return nil
	}
	return &heldValues{o, dots}
}

// offer names the values in a request for an object.
func (h *heldValues) offer(m *wire.Read) {
	if h != nil && m.WantObject {
		m.Have = h.dots
	}
}

// decode returns the object of a reply to such a request.
func (h *heldValues) decode(m *wire.ReadReply) (causal.Object, error) {
	if h == nil {
		return causal.DecodeObject(m.Object)
	}
	return causal.DecodePacked(m.Object, h.object.FindSource)
}
