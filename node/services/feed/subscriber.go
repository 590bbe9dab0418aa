package feed

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/model/wire"
	"dynamo/node/replication/memory"
)

const (
	// maxQueueBytes is the size of the unsent live events at which a subscriber is disconnected.
	maxQueueBytes = 16 << 20
	// maxTotalQueueBytes bounds all queues of a node. Beyond it, each is limited to batchBytes.
	maxTotalQueueBytes = 256 << 20
	// Live events are not charged to the memory budget while all queues hold less than max_inflight_bytes
	// divided by freeQueueDivisor.
	freeQueueDivisor = 4
	// batchBytes is the queue size at which a batch is sent at once, and catching up pauses.
	batchBytes = 128 << 10
)

// ErrSlow ends the stream of a client that does not keep up with the changes.
var ErrSlow = errors.New("the client reads too slowly")

// errRolledBack ends a stream that may have shown keys which are gone without a tombstone.
var errRolledBack = &ResetError{"the disk of a member has gone back to an earlier state"}

// subscriber is the state of one stream in a hub.
type subscriber struct {
	hub            *hub
	id             uint64
	selection      selection
	terms          []uint64
	values, deltas bool
	// entries are the places in the hub's index: one for each key, or one for the prefix.
	entries []entry[*subscriber]
	// isResumed means that start is from the client, so the members may not know its positions.
	isResumed bool
	// sources is guarded by sourceCache.mu.
	sources map[*source]struct{}
	// start is the cursor at the time of the subscription.
	start cursor
	abort context.CancelCauseFunc
	wake  concurrent.Signal
	// memberDone is notified whenever a call of catchUp has ended.
	memberDone concurrent.Signal
	// progress holds the subscriber's position on each member that the hub followed when it
	// subscribed. No entries are added or removed later. members has its keys, in the hub's order.
	progress map[*member]*progress
	members  []*member

	// hubRolledBack is the hub's rolledBack at the time of the subscription. rolledBack means the same for a position in start.
	hubRolledBack <-chan struct{}
	rolledBack    bool

	// hasUnreported means that the read for an event has failed.
	hasUnreported bool

	closed bool
	queue  []*Event
	// liveBytes is the part of queueBytes that came from the hub, which never waits for a subscriber.
	queueBytes, liveBytes int
	// memory covers chargedBytes of the queue, and takenBytes of the events that are being sent.
	memory                   *memory.Reservation
	chargedBytes, takenBytes int
	// drained, if not nil, is closed when the queue is taken.
	drained chan struct{}
}

// progress is a subscriber's own position on a member.
type progress struct {
	position wire.Position
	// deferred is true if the member was unreachable when the watch began and has no position yet.
	deferred bool
	// caughtUp means that the hub delivers all changes after position. If the subscriber has resumed, position is then
	// after all changes that the member had at that time.
	caughtUp bool
	// hasFetchedAll means that only changes which cannot be read keep the subscriber from having caught up.
	hasFetchedAll bool
}

func (h *hub) subscribe(r Request, start cursor, abort context.CancelCauseFunc) *subscriber {
	watched := selectionOf(r)
	terms := h.termsOf(watched)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.sequence++
	s := &subscriber{
		hub: h, id: h.mu.sequence, selection: watched, terms: terms, values: r.Values, deltas: r.Deltas,
		start: start, isResumed: r.Cursor != "", members: slices.Clone(h.mu.members),
		abort: abort, wake: concurrent.NewSignal(), progress: make(map[*member]*progress), memory: r.Memory.NewReservation(),
		entries: make([]entry[*subscriber], len(terms)), memberDone: concurrent.NewSignal(), hubRolledBack: h.mu.rolledBack,
	}
	for _, m := range h.mu.members {
		position, listed := start.find(m.hash)
		s.progress[m] = &progress{position: position, deferred: listed && position == wire.Position{}}
	}
	h.watchLocked(terms...)
	for i, key := range s.selection.keys {
		h.mu.keySubscribers.add(key, s, &s.entries[i])
		h.includeLocked(key)
	}
	if len(s.selection.keys) == 0 {
		h.mu.subscribers.add(s.selection.prefix, s, &s.entries[0])
		h.includeLocked(s.selection.prefix)
	}
	return s
}

func (s *subscriber) close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.closeLocked()
}

func (s *subscriber) closeLocked() {
	if s.closed {
		return
	}
	s.closed = true
	s.hub.unwatchLocked(s.terms...)
	s.hub.mu.filterOutdated = true
	for i, key := range s.selection.keys {
		s.hub.mu.keySubscribers.remove(key, &s.entries[i])
	}
	if len(s.selection.keys) == 0 {
		s.hub.mu.subscribers.remove(s.selection.prefix, &s.entries[0])
	}
	s.hub.feed.sources.removeSubscriber(s)
	s.releaseLocked(s.drainLocked())
}

// catchUp delivers the changes of one member between the subscriber's position and the hub's.
func (s *subscriber) catchUp(ctx context.Context, m *member) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	defer s.memberDone.Notify()
	h, own := s.hub, s.progress[m]
	p := newPoller(h, m.id, s)
	p.request.Prefix, p.request.Since, p.request.HeadOnly = []byte(s.selection.prefix), own.position, own.deferred
	// The hub delivers the changes after target. That holds once the member has confirmed the subscriber's terms.
	var target wire.Position
	isConfirmed := false
	// isFresh means that the member has just reported the position, to Open or to this loop.
	isFresh := !s.isResumed
	for !own.caughtUp {
		from, pending, err := h.awaitMember(ctx, m, s.terms)
		if err != nil {
			return
		}
		if !isConfirmed || !reached(from, target) { // the member's disk may have been replaced or restored
			target, isConfirmed = from, pending == nil
		}
		if isConfirmed && isFresh && reached(own.position, target) {
			h.mu.Lock()
			own.caughtUp = true
			h.mu.Unlock()
			return
		}
		// The client of a resumed stream may have missed the changes that would be skipped.
		if p.request.HeadOnly && s.isResumed && !s.awaitOthers(ctx) {
			p.request.HeadOnly = false
		}
		slot, err := acquireSlot(ctx, m.catchUpPolls, h.config.name)
		if err != nil {
			return
		}
		skipping := p.request.HeadOnly
		reply, err := p.fetch(ctx)
		slot.Release()
		if err != nil {
			jobs.Pause(ctx, retryInterval)
			continue
		}
		if p.rolledBack {
			h.mu.Lock()
			s.rolledBack = true
			h.mu.Unlock()
			s.wake.Notify()
			return
		}
		if skipping && placementOf(h.feed.opts.Members.View(), h.config.name) != s.start.placement {
			p.request.Since = wire.Position{}
			continue
		}
		isFresh = false
		p.deliver(ctx, reply.Changes, func() {
			isFresh = !reply.More
			mayEnd := !reply.More || !s.isResumed
			*own = progress{position: reply.Next, caughtUp: mayEnd && isConfirmed && reached(reply.Next, target)}
		})
		h.mu.Lock()
		own.hasFetchedAll = own.hasFetchedAll || !reply.More || len(p.failed) >= maxFailedKeys
		h.mu.Unlock()
		switch {
		case reply.More:
		case !isConfirmed:
			_ = wait(ctx, pending.done) // awaitMember reports the end of ctx
		case p.retryTimer != nil || !reached(reply.Next, target):
			jobs.Pause(ctx, retryInterval) // for a read quorum, or for the hub to notice a new disk
		}
	}
}

// acquireRead waits until the queue has room, and then takes a slot of Feed.catchUpReads.
func (s *subscriber) acquireRead(ctx context.Context) (fair.Lease, error) {
	for {
		slot, err := acquireSlot(ctx, s.hub.feed.catchUpReads, s.hub.config.name)
		if err != nil {
			return fair.Lease{}, err
		}
		s.hub.mu.Lock()
		if s.queueBytes >= batchBytes && s.drained == nil {
			s.drained = make(chan struct{})
		}
		drained := s.drained
		s.hub.mu.Unlock()
		if drained == nil {
			return slot, nil
		}
		slot.Release()
		if err := wait(ctx, drained); err != nil {
			return fair.Lease{}, err
		}
	}
}

// pushLocked queues an event, or disconnects the subscriber if its queue is full.
func (s *subscriber) pushLocked(e *Event, live bool) {
	if s.closed {
		return
	}
	total := &s.hub.feed.queuedBytes
	if s.liveBytes > maxQueueBytes || (s.queueBytes > batchBytes && total.Load() > maxTotalQueueBytes) {
		s.closeLocked()
		s.abort(ErrSlow)
		return
	}
	// Watchers of all users share a live event, so it is free at first. Beyond the free amount, its first
	// recipient pays for it, or many stalled watchers of different keys could each keep a large value.
	freeBytes := s.hub.feed.opts.Limits.MaxInflightBytes / freeQueueDivisor
	if !live || (e.queues == 0 && total.Load() > freeBytes) {
		if err := s.memory.Reserve(e.size()); err != nil {
			s.closeLocked()
			s.abort(err)
			return
		}
		s.chargedBytes += e.size()
	}
	s.queue = append(s.queue, e)
	e.queues++
	if e.queues == 1 {
		total.Add(int64(e.size()))
	}
	if live {
		s.liveBytes += e.size()
	}
	s.queueBytes += e.size()
	if s.queueBytes >= batchBytes {
		s.wake.Notify()
	}
}

func (s *subscriber) drainLocked() []*Event {
	events := s.queue
	s.takenBytes += s.chargedBytes
	s.chargedBytes = 0
	s.queue, s.queueBytes, s.liveBytes = nil, 0, 0
	if s.drained != nil {
		close(s.drained)
		s.drained = nil
	}
	return events
}

// release removes events that have been sent from Feed.queuedBytes and from the memory budget.
func (s *subscriber) release(events []*Event) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.releaseLocked(events)
}

func (s *subscriber) releaseLocked(events []*Event) {
	s.memory.Release(s.takenBytes)
	s.takenBytes = 0
	for _, e := range events {
		e.queues--
		if e.queues == 0 {
			s.hub.feed.queuedBytes.Add(-int64(e.size()))
		}
	}
}

// take returns the queued events and the cursor that is valid once the client has them. The caller
// must release the events.
func (s *subscriber) take() ([]*Event, cursor, error) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return nil, cursor{}, ErrSlow
	}
	if s.rolledBack || s.hubRolledBack != h.mu.rolledBack {
		return nil, cursor{}, errRolledBack
	}
	c := s.start
	c.entries = make([]cursorEntry, 0, len(h.mu.members))
	times := make([]time.Time, len(h.mu.members))
	for i, m := range h.mu.members {
		own := progress{caughtUp: true}
		if p := s.progress[m]; p != nil {
			own = *p
		}
		if own.caughtUp && m.committed.Disk == m.fetched.Disk {
			times[i] = m.committedAt
			if !reached(own.position, m.committed) {
				own.position = m.committed
			}
		}
		if own.deferred || own.position != (wire.Position{}) {
			c.entries = append(c.entries, cursorEntry{m.hash, own.position})
		}
	}
	if t := h.mu.owners.coveredUntil(times); t.After(c.time) {
		c.time = t
	}
	return s.drainLocked(), c, nil
}
