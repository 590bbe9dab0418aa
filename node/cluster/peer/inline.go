package peer

import (
	"bytes"
	"sync/atomic"

	"dynamo/node/model/wire"
)

// InlineHandler is a Handler that can serve some requests without keeping a goroutine waiting.
type InlineHandler interface {
	// HandleQuick appends the payload of the reply to dst, or reports false to leave the request to
	// Handle. It runs on the goroutine that reads the connection and must not block.
	HandleQuick(from string, kind wire.Kind, payload, dst []byte) (reply wire.Kind, out []byte, ok bool)
	// HandleThen starts a request and later calls answer, from any goroutine, or reports false to
	// leave the request to Handle. It owns the payload and may block; answer does not.
	HandleThen(from string, kind wire.Kind, payload []byte, answer func(wire.Message, error)) bool
}

// serveInline offers a request to the InlineHandler, as TCP does, and reports whether it was
// accepted. The payload is cleared afterwards, to expose handlers that retain it.
func (x *memoryCall) serveInline(to *Endpoint) bool {
	h, ok := to.dispatcher.handler.(InlineHandler)
	if !ok {
		return false
	}
	lent := bytes.Clone(x.payload)
	defer clear(lent)
	if kind, reply, ok := to.dispatcher.handleInline(h, x.from.node, x.kind, lent, nil); ok {
		defer to.leave(x)
		to.counters.requests.Add(1)
		x.deliverReply(to, kind, reply)
		return true
	}
	var replied atomic.Bool
	if !to.dispatcher.handleAsync(h, x.from.node, x.kind, lent, func(m wire.Message, err error) {
		if replied.Swap(true) {
			return
		}
		if err != nil {
			m = failureOf(err)
		}
		if !to.group.Go(func() {
			defer to.leave(x)
			x.answer(to, m)
		}) {
			to.leave(x) // Close has already failed the call
		}
	}) {
		return false
	}
	to.counters.requests.Add(1)
	return true
}
