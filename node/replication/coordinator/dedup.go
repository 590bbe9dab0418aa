package coordinator

import (
	"context"
	"sync"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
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
	from    string
	claimID uint64
}

// forwardResult is the result of a write. reply and err are set before done is closed.
type forwardResult struct {
	done  chan struct{}
	reply wire.Message
	err   error
}

// dedupWindow is the number of finished writes that are remembered. Duplicates arrive soon.
const dedupWindow = 1024

func (d *forwardDedup) init() { d.mu.known = make(map[forwardID]*forwardResult) }

// once runs work, unless id is a duplicate. A duplicate waits for the result of the original.
func (d *forwardDedup) once(ctx context.Context, id forwardID, work func() (wire.Message, error)) (wire.Message, error) {
	d.mu.Lock()
	result, duplicate := d.mu.known[id]
	if !duplicate {
		result = &forwardResult{done: make(chan struct{})}
		d.mu.known[id] = result
	}
	d.mu.Unlock()
	late := &problem.Error{Code: problem.QuorumUnmet, Detail: "duplicate of a forwarded write that was already answered", Retryable: true, MaybeStored: true}
	switch {
	case !duplicate:
		result.reply, result.err = work()
		d.end(id)
		close(result.done)
	case result == nil: // the original has finished
		return nil, late
	default:
		select {
		case <-result.done:
		case <-ctx.Done():
			return nil, late
		}
	}
	return result.reply, result.err
}

func (d *forwardDedup) end(id forwardID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.known[id] = nil
	d.mu.past = append(d.mu.past, id)
	if len(d.mu.past) > dedupWindow {
		delete(d.mu.known, d.mu.past[0])
		d.mu.past = d.mu.past[1:]
	}
}
