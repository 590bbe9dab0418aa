package sim

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Every kind of request has a handler, which survives a message without content.
func TestEveryRequestHasHandler(t *testing.T) {
	simulate(t, newOptions(3, 1), func(t *testing.T, h *Harness) {
		for _, kind := range wire.Kinds() {
			if kind.Reply() == 0 || kind == wire.KindPing { // the transport answers pings
				continue
			}
			ctx, cancel := context.WithTimeout(h.Ctx, time.Second)
			reply, err := h.Node("n1").Handle(ctx, "n2", kind.Empty())
			cancel()
			if e, ok := errors.AsType[*problem.Error](err); ok && strings.Contains(e.Detail, "not a message that a node answers") {
				t.Errorf("%s has no handler; add one in Node.registerHandlers", kind)
			} else if err == nil && reply.Kind() != kind.Reply() {
				t.Errorf("%s is answered with %s, want %s", kind, reply.Kind(), kind.Reply())
			}
		}
	})
}
