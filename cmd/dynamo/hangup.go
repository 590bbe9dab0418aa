package main

import (
	"context"
	"os"
	"sync"
)

// hangup tells the two meanings of SIGHUP apart: the terminal was closed, or a service manager or logrotate asks for a reload.
type hangup struct {
	// closed reports whether the terminal that the process was started from is gone.
	closed func() bool
	mu     struct {
		sync.Mutex
		reload func()
	}
}

type hangupKey struct{}

func newHangup() *hangup {
	had := hasTerminal()
	return &hangup{closed: func() bool { return had && !hasTerminal() }}
}

func hasTerminal() bool {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return false
	}
	_ = f.Close() // nothing was written
	return true
}

// onReload has f called at each SIGHUP that does not come from a closed terminal. Without it such a signal ends the command.
func onReload(ctx context.Context, f func()) {
	if h, ok := ctx.Value(hangupKey{}).(*hangup); ok {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.mu.reload = f
	}
}

// queueReloads returns a channel of reload requests. It buffers one, so a SIGHUP during startup is
// handled once the node runs.
func queueReloads(ctx context.Context) <-chan struct{} {
	requests := make(chan struct{}, 1)
	onReload(ctx, func() {
		select {
		case requests <- struct{}{}:
		default:
		}
	})
	return requests
}

// reload reports whether a SIGHUP was a request to reload.
func (h *hangup) reload() bool {
	h.mu.Lock()
	f := h.mu.reload
	h.mu.Unlock()
	if f == nil || h.closed() {
		return false
	}
	f()
	return true
}
