package feed

import (
	"context"
	"time"

	"dynamo/node/base/concurrent"
)

// Check reads a key for a long poll. It reports whether the wait is over, and otherwise may ask to
// be called again after a positive delay.
type Check func() (done bool, again time.Duration)

// Await calls check at once, and then whenever the key may have changed, until check is done or ctx
// ends. It returns an error only if the key cannot be watched.
func (f *Feed) Await(ctx context.Context, keyspace string, key []byte, check Check) error {
	for {
		config, err := f.prepare(ctx, keyspace)
		if err != nil {
			return err
		}
		h, err := f.acquireHub(config)
		if err != nil {
			return err
		}
		stopped := h.await(ctx, string(key), check)
		f.releaseHub(h)
		if !stopped {
			return nil
		}
	}
}

// await runs the loop of Feed.Await on this hub. It returns true if the hub stopped, in which case
// the caller must continue on a new one.
func (h *hub) await(ctx context.Context, key string, check Check) (stopped bool) {
	changed, term := concurrent.NewSignal(), h.termOfKey(key)
	var place entry[concurrent.Signal]
	h.mu.Lock()
	h.mu.waiters.add(key, changed, &place)
	h.watchLocked(term)
	h.includeLocked(key)
	h.mu.Unlock()
	defer func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.mu.waiters.remove(key, &place)
		h.unwatchLocked(term)
		h.mu.filterOutdated = true
	}()
	for {
		done, again := check()
		if done {
			return false
		}
		var timer <-chan time.Time
		if again > 0 {
			timer = time.After(again)
		}
		select {
		case <-changed:
		case <-timer:
		case <-ctx.Done():
			return false
		case <-h.ctx.Done():
			return true
		}
	}
}

func (h *hub) wakeWaitersLocked(key string) {
	for _, changed := range h.mu.waiters.appendValues(nil, key) {
		changed.Notify()
	}
}
