package coordinator

import (
	"context"
	"sync"

	"dynamo/node/problem"
	"dynamo/node/wire"
)

// forwardDedup gives a duplicate of a forwarded write the same reply as the original. The claims
// type already keeps the write from being applied twice, but the duplicate's error could overtake
// the real reply: the duplicate would be denied its claim, or fail its precondition, while the
// original still waits for its quorum.
type forwardDedup struct {
	// known maps each running write to its pending result, and each recently finished write to nil.
	// past lists the finished writes, oldest first.
	mu struct {
		sync.Mutex
		known map[forwardID]*forwardResult
		past  []forwardID
	}
}

// forwardID identifies a forwarded write.
type forwardID struct {
	from  string
	claim uint64
}

// forwardResult is the result of a write. reply and err are set before done is closed.
type forwardResult struct {
	done  chan struct{}
	reply wire.Message
	err   error
}

// dedupWindow is the number of finished writes that are remembered. Duplicates arrive soon.
const dedupWindow = 1024

func (a *forwardDedup) init() { a.mu.known = make(map[forwardID]*forwardResult) }

// once runs work, unless id is a duplicate. A duplicate waits for the result of the original.
func (a *forwardDedup) once(ctx context.Context, id forwardID, work func() (wire.Message, error)) (wire.Message, error) {
	a.mu.Lock()
	w, duplicate := a.mu.known[id]
	if !duplicate {
		w = &forwardResult{done: make(chan struct{})}
		a.mu.known[id] = w
	}
	a.mu.Unlock()
	late := &problem.Error{Code: problem.QuorumUnmet, Detail: "duplicate of a forwarded write that was already answered", Retryable: true, MaybeStored: true}
	switch {
	case !duplicate:
		w.reply, w.err = work()
		a.end(id)
		close(w.done)
	case w == nil:
		return nil, late
	default:
		select {
		case <-w.done:
		case <-ctx.Done():
			return nil, late
		}
	}
	return w.reply, w.err
}

func (a *forwardDedup) end(id forwardID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.known[id] = nil
	if a.mu.past = append(a.mu.past, id); len(a.mu.past) > dedupWindow {
		delete(a.mu.known, a.mu.past[0])
		a.mu.past = a.mu.past[1:]
	}
}
