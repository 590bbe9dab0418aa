package peer

import (
	"bytes"
	"sync/atomic"

	"dynamo/node/wire"
)

// InlineHandler is a Handler that can answer some messages without waiting for anything.
type InlineHandler interface {
	// HandleQuick appends the payload of the answer to dst, or reports false: then the message goes the usual way. It is
	// called by the goroutine that reads the connection.
	HandleQuick(from string, kind wire.Kind, payload, dst []byte) (reply wire.Kind, out []byte, ok bool)
	// HandleThen begins what a message asks for, and answers when it is done, from any goroutine; or it reports false and has
	// done nothing. It may wait, as for a disk that is slow, but answer must not. The payload is its own.
	HandleThen(from string, kind wire.Kind, payload []byte, answer func(wire.Message, error)) bool
}

// quickly answers as the reader of a TCP connection does, if the handler can, and reports whether it will. What the handler keeps
// of a message that is not its own is gone when it has returned.
func (x *exchange) quickly(to *Endpoint) bool {
	h, ok := to.dispatcher.handler.(InlineHandler)
	if !ok {
		return false
	}
	lent := bytes.Clone(x.payload)
	defer clear(lent)
	if kind, reply, ok := to.dispatcher.quick(h, x.from.id, x.kind, lent, nil); ok {
		defer to.leave(x)
		to.counters.requests.Add(1)
		x.carry(to, kind, reply)
		return true
	}
	var told atomic.Bool
	if !to.dispatcher.then(h, x.from.id, x.kind, lent, func(m wire.Message, err error) {
		if told.Swap(true) {
			return
		}
		if err != nil {
			m = failureOf(err)
		}
		if !to.group.start(func() {
			defer to.leave(x)
			x.answer(to, m)
		}) {
			to.leave(x) // Close has told the caller
		}
	}) {
		return false
	}
	to.counters.requests.Add(1)
	return true
}
