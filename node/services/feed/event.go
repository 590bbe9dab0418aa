package feed

import (
	"bytes"
	"context"
	"slices"

	"dynamo/internal/delta"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

// eventOverheadBytes is about the memory of an event without its key and value.
const eventOverheadBytes = 256

// Event is the current state of a key. Watchers share events and must not modify them.
type Event struct {
	Key []byte
	// ETag is empty and Siblings is 0 if the key has no value.
	ETag     string
	Siblings int
	// Inexact is the mark that a read of the key has, if any.
	Inexact string
	// State is nil unless the watcher has asked for values.
	State *coordinator.KeyState
	// Delta, if not nil, turns the value of the stream's previous event for Key into that of State.
	Delta []byte

	// queues is the number of subscribers that have yet to send the event.
	queues int
}

func newEvent(key []byte, state *coordinator.KeyState, withValue bool) *Event {
	e := &Event{Key: key, Inexact: state.Inexact}
	if state.Found() {
		e.ETag, e.Siblings = state.ETag, max(state.Count, len(state.Siblings), 1)
	}
	if withValue {
		e.State = state
	}
	return e
}

// newDeltaEvent returns an event with the delta from source to state. It returns nil if there is no
// source, or if a delta would save too little.
func newDeltaEvent(key []byte, source, state *coordinator.KeyState) *Event {
	if source == nil || !isSource(state) {
		return nil
	}
	d, ok := delta.Append(nil, source.Value.Bytes, state.Value.Bytes)
	if !ok {
		return nil
	}
	e := newEvent(key, state, true)
	e.Delta = d
	return e
}

func (e *Event) size() int {
	if e.State == nil {
		return eventOverheadBytes + len(e.Key)
	}
	return 4*eventOverheadBytes + len(e.Key) + e.State.Bytes + len(e.Delta)
}

// filterChanges removes the changes that need no event.
func (h *hub) filterChanges(changes []wire.ChangedKey, only *subscriber) []wire.ChangedKey {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(changes, func(c wire.ChangedKey) bool {
		// Keep the change if the key is being read, because that read may send an older state.
		return h.mu.reading[string(c.Key)] == nil && h.allSent(h.recipientsLocked(c.Key, only), c)
	})
}

func (h *hub) recipientsLocked(key []byte, only *subscriber) []*subscriber {
	if only == nil {
		return h.mu.keySubscribers.appendValues(h.mu.subscribers.match(key), string(key))
	}
	if only.selection.contains(key) {
		return []*subscriber{only}
	}
	return nil
}

func (h *hub) allSent(subscribers []*subscriber, c wire.ChangedKey) bool {
	return !slices.ContainsFunc(subscribers, func(s *subscriber) bool { return !h.feed.sent.isLast(h.id, s.id, string(c.Key), c.Hash) })
}

// readAndQueue reads a changed key and queues an event for all matching subscribers or, if the
// parameter only is not nil, for that one. It returns the subscribers to wake. It may wait for other replicas to get
// the state, until the context that spreadContext returns is done.
func (h *hub) readAndQueue(ctx context.Context, reporter string, c wire.ChangedKey, only *subscriber, spreadContext func() context.Context) ([]*subscriber, error) {
	audience := uint64(allSubscribers)
	if only != nil {
		audience = only.id
		slot, err := only.acquireRead(ctx)
		if err != nil {
			return nil, err
		}
		defer slot.Release()
	}
	recipients, sequence, err := h.beginRead(ctx, c, only)
	if recipients == nil {
		return nil, err
	}
	c.Key = bytes.Clone(c.Key) // a queued event must not keep the whole reply in memory
	key := string(c.Key)
	source := sourceKey{h, key}
	state, err := h.feed.read(ctx, h.config.name, c.Key, reporter, c.Hash, h.feed.sources.state(source))

	var asDelta *Event
	sent := state.Hash
	if err == nil {
		isRepeated := h.allSent(recipients, wire.ChangedKey{Key: c.Key, Hash: state.Hash})
		if !isRepeated && state.AwaitSpread != nil && !state.AwaitSpread(spreadContext()) {
			sent = unspread()
		}
		// This takes too long for the hub's lock. Until the read has ended, the source may be removed,
		// but it cannot be replaced.
		asDelta = newDeltaEvent(c.Key, h.feed.sources.state(source), &state)
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.mu.reading[key])
	delete(h.mu.reading, key)
	if err != nil {
		h.feed.sources.remove(source) // the change may be a purge
		for _, s := range recipients {
			s.hasUnreported = true
		}
		return nil, err
	}
	live := only == nil
	plain, withValue := newEvent(c.Key, &state, false), newEvent(c.Key, &state, true)
	var receivers []*subscriber
	for _, s := range recipients {
		switch {
		case h.feed.sent.isLast(h.id, s.id, key, state.Hash):
			continue
		case asDelta != nil && h.feed.sources.holds(s, source):
			s.pushLocked(asDelta, live)
		case s.values:
			s.pushLocked(withValue, live)
		default:
			s.pushLocked(plain, live)
		}
		if s.deltas && !s.closed {
			receivers = append(receivers, s)
		}
	}
	h.feed.sent.record(h.id, audience, key, sent, sequence)
	h.feed.sources.update(source, &state, receivers, live)
	return recipients, nil
}

// beginRead waits for other reads of the key. If an event is still needed then, it marks the key as
// being read and returns the recipients.
func (h *hub) beginRead(ctx context.Context, c wire.ChangedKey, only *subscriber) (recipients []*subscriber, sequence uint64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for done := h.mu.reading[string(c.Key)]; done != nil; done = h.mu.reading[string(c.Key)] {
		h.mu.Unlock()
		err := wait(ctx, done)
		h.mu.Lock()
		if err != nil {
			return nil, 0, err
		}
	}
	if recipients = h.recipientsLocked(c.Key, only); h.allSent(recipients, c) {
		return nil, 0, nil
	}
	h.mu.reading[string(c.Key)] = make(chan struct{})
	h.mu.sequence++
	return recipients, h.mu.sequence, nil
}

func (f *Feed) read(ctx context.Context, keyspace string, key []byte, reporter string, hash causal.Hash, earlier *coordinator.KeyState) (coordinator.KeyState, error) {
	if err := ctx.Err(); err != nil {
		return coordinator.KeyState{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.opts.Limits.RequestTimeout)
	defer cancel()
	return f.opts.Reader.ReadChangedSince(ctx, keyspace, key, reporter, hash, earlier)
}
