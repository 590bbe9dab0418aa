package sim

import (
	"context"

	"dynamo/node/assembly"
	"dynamo/node/model/wire"
)

// Request is a request from one node to another, or to itself.
type Request struct {
	From, To string
	Message  wire.Message
	// Send sends the request over the network and waits for the reply.
	Send func() (wire.Message, error)
}

// An Interceptor stands between the nodes and the network. It may delay a request until ctx is done,
// or fail it before or after sending it. It is called concurrently.
type Interceptor func(ctx context.Context, r Request) (wire.Message, error)

// Intercept passes all later requests to f, or to the network again if f is nil. It needs
// Options.Interceptable.
func (c *Cluster) Intercept(f Interceptor) {
	if f != nil && !c.opts.Interceptable {
		panic("sim: Intercept needs Options.Interceptable") // the test would otherwise pass without its fault
	}
	c.interceptor.Store(&f)
}

// interceptedTransport is the transport of a node with Options.Interceptable. It is no peer.Sender,
// so that every request goes through Call.
type interceptedTransport struct {
	assembly.Transport
	c  *Cluster
	id string
}

// Call implements peer.Transport.
func (t interceptedTransport) Call(ctx context.Context, to string, m wire.Message) (wire.Message, error) {
	send := func() (wire.Message, error) { return t.Transport.Call(ctx, to, m) }
	if f := t.c.interceptor.Load(); f != nil && *f != nil {
		return (*f)(ctx, Request{t.id, to, m, send})
	}
	return send()
}
