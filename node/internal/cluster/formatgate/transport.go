package formatgate

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/peer"
	"dynamo/node/wire"
)

// Transport sends no data to the peers that [Gate.Admit] rejects. Their connections may date from
// before the activation, and release 0.3 would store an object of format 4 without understanding it.
// Transport implements peer.Transport and peer.Sender. All fields are required.
type Transport struct {
	Gate *Gate
	// Caller and Sender are the underlying transport.
	Caller peer.Transport
	Sender peer.Sender
}

// Call implements peer.Transport.
func (t Transport) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	if err := t.check(node, m); err != nil {
		return nil, err
	}
	return t.Caller.Call(ctx, node, m)
}

// Send implements peer.Sender.
func (t Transport) Send(node string, m wire.Message, timeout time.Duration, h peer.ReplyHandler) peer.PendingCall {
	if err := t.check(node, m); err != nil {
		h.OnReply(node, nil, err)
		return peer.PendingCall{}
	}
	return t.Sender.Send(node, m, timeout, h)
}

func (t Transport) check(node string, m wire.Message) error {
	switch m.(type) {
	case *wire.Ping, *wire.MetaSync:
		// These carry no objects. They cause the handshake that shows that the peer was upgraded.
		return nil
	}
	if err := t.Gate.Admit(node); err != nil {
		// Only the text is kept: the code not_a_member would read as the peer's rejection of this node.
		return fmt.Errorf("%w: %s", peer.ErrUnreachable, err.Error())
	}
	return nil
}
