package forward

import (
	"context"
	"sync"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Dedup gives a duplicate of a forwarded write the same reply as the original. The claims
// type already keeps the write from being applied twice, but the duplicate's error could overtake
// the real reply: the duplicate would be denied its claim, or fail its precondition, while the
// original still waits for its quorum.
type Dedup struct {
	// known maps each running write to its pending result, and each recently finished write to nil.
	// past lists the finished writes, oldest first.
	mu struct {
		sync.Mutex
		known map[ID]*forwardResult
		past  []ID
	}
}

// ID identifies a forwarded write.
type ID struct {
	From    string
	ClaimID uint64
}

// forwardResult is the result of a write. reply and err are set before done is closed.
type forwardResult struct {
	done  chan struct{}
	reply wire.Message
	err   error
}

// dedupWindow is the number of finished writes that are remembered. Duplicates arrive soon.
const dedupWindow = 1024

func (d *Dedup) init() { d.mu.known = make(map[ID]*forwardResult) }

// Once runs work, unless id is a duplicate. A duplicate waits for the result of the original.
func (d *Dedup) Once(ctx context.Context, id ID, work func() (wire.Message, error)) (wire.Message, error) {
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

func (d *Dedup) end(id ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.known[id] = nil
	d.mu.past = append(d.mu.past, id)
	if len(d.mu.past) > dedupWindow {
		delete(d.mu.known, d.mu.past[0])
		d.mu.past = d.mu.past[1:]
	}
}
