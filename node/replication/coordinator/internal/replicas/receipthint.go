package replicas

// Anti-entropy and read repair spread a version without its receipt. If only a minority of the primaries had
// the receipt, a retry could miss it although all replicas have the write. So the coordinator of such a write
// keeps a hint for each of the other primaries, and handoff delivers it with the receipt.
//
// Example: n3 is cut off and takes a write with w=1. It stores hints for n1 and n2 before it answers. After the
// network partition, n1 and n2 recognize the retry even while n3 is down.

import (
	"context"
	"sync"

	"dynamo/internal/slicesx"
)

// hintReceiptsIfNeeded starts to store the hints, once the write is no longer expected to reach a majority.
// The caller holds the fanout's lock.
func (w *Write) hintReceiptsIfNeeded() {
	// A write with a vote has onResult. Its acceptors keep it until a majority has stored it.
	isVoted := w.onResult != nil
	if len(w.message.Receipts) == 0 || isVoted || w.hinted != nil || w.tracker.ExpectsMajority() {
		return
	}
	c := w.c
	primaries := w.tracker.Unacknowledged()
	generation := c.settings.Flights.Extend(w.generation)
	w.hinted = make(chan struct{})
	end := func() {
		c.settings.Flights.End(generation)
		close(w.hinted)
	}
	started := c.work.Spawn(func() {
		defer end()
		var hints sync.WaitGroup // concurrent, so that they share a sync
		for _, primary := range slicesx.Except(primaries, c.peers.Self) {
			hints.Go(func() { w.storeHint(primary, generation) })
		}
		hints.Wait()
	})
	if !started {
		end()
	}
}

func (w *Write) storeHint(primary string, generation uint64) {
	peers := w.c.peers
	ctx, cancel := context.WithTimeout(w.c.work.Context(), peers.Timeout)
	defer cancel()
	m := w.message
	m.HintFor = primary
	m.Generation = generation
	if _, err := peers.Transport.Call(ctx, peers.Self, &m); err != nil {
		w.c.settings.Logger.Warn("failed to store a hint for the receipt of a write", "keyspace", m.Keyspace, "primary", primary, "err", err)
	}
}

// Wait returns the result of the write. It also waits for the hints, so that a crash after the response
// cannot lose them.
func (w *Write) Wait() error {
	err := w.fanout.wait()
	w.mu.Lock()
	hinted := w.hinted
	w.mu.Unlock()
	if hinted != nil {
		select {
		case <-hinted:
		case <-w.ctx.Done():
		}
	}
	return err
}
