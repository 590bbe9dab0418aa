package api

import (
	"context"
	"fmt"
	"mime"
	"strings"
	"sync"
	"time"

	"dynamo/node/base/jobs"
)

const (
	// pulse is a comment in an event stream. It lets a client tell an idle watch from a failed node long before the
	// next heartbeat. It costs both sides a wake-up, so only clients that have another node ask for it.
	pulse         = ": pulse\n\n"
	pulseInterval = 2 * time.Second
)

// acceptsPulses reports whether an Accept header asks for pulses.
func acceptsPulses(accept string) bool {
	for item := range strings.SplitSeq(accept, ",") {
		_, params, _ := mime.ParseMediaType(item) // an invalid item has no parameters
		if params["pulse"] == "1" {
			return true
		}
	}
	return false
}

// startPulses sends a pulse, and further ones until stop. They have a goroutine of their own, because a working
// stream can wait long for memory or for a page of its snapshot. A failed write ends the stream with abort.
func (w *eventWriter) startPulses(abort context.CancelCauseFunc) (stop func()) {
	if !w.hasPulses {
		return func() {}
	}
	message := []byte(pulse)
	if w.chunked {
		message = fmt.Appendf(nil, "%x\r\n%s\r\n", len(pulse), pulse)
	}
	ctx, cancel := context.WithCancel(w.ctx)
	send := func() {
		w.server.metrics.out.Add(float64(len(pulse)))
		if err := w.send(message); err != nil {
			abort(err)
		}
	}
	send()
	var wg sync.WaitGroup
	wg.Go(func() {
		for jobs.Pause(ctx, pulseInterval) {
			send()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
