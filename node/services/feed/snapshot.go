package feed

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/memory"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

const (
	// The number of keys per page adapts to keep a page near pageBytes, because the page stays in
	// memory until the client has received it.
	firstPageKeys = 16
	maxPageKeys   = 1000
	pageBytes     = 1 << 20
	// A stream ends after maxPageAttempts failed listings in a row, pageRetryInterval apart.
	maxPageAttempts   = 30
	pageRetryInterval = time.Second
)

// snapshot lists the existing keys of a watch.
type snapshot struct {
	feed *Feed
	// next is the request for the next page of a prefix.
	next listing.Request
	// keys has the unread keys of a watch with a list of keys.
	keys   []string
	events []*Event
	// memory covers events, and the objects while a page is being read.
	memory *memory.Reservation
	// inexact is the mark of the snapshot as a whole. It is set if the read of any page was partial.
	inexact string
	// done means that the last page has been read.
	done bool
}

func newSnapshot(f *Feed, r Request, watched selection) *snapshot {
	mem := r.Memory.NewReservation()
	s := &snapshot{feed: f, keys: watched.keys, memory: mem, next: listing.Request{
		Keyspace: r.Keyspace, Prefix: r.Prefix, Limit: firstPageKeys, Values: r.Values, Meta: !r.Values,
		Options: coordinator.Options{PrimariesOnly: true}, Memory: mem,
	}}
	if r.Values {
		s.next.MaxBytes = pageBytes
	}
	return s
}

// readPage fills events with the next page.
func (s *snapshot) readPage(ctx context.Context) error {
	err := s.memory.Run(ctx, s.feed.opts.Limits.RequestTimeout, func() error { return s.tryPage(ctx) })
	if err != nil {
		s.memory.Clear()
	}
	return err
}

func (s *snapshot) tryPage(ctx context.Context) error {
	slot, err := acquireSlot(ctx, s.feed.listings, s.next.Keyspace)
	if err != nil {
		return err
	}
	defer slot.Release()
	ctx, cancel := context.WithTimeout(ctx, 2*s.feed.opts.Limits.RequestTimeout)
	defer cancel()
	if len(s.keys) > 0 {
		return s.readKeys(ctx)
	}
	return s.listPrefix(ctx)
}

// readKeys reads the next keys of a list one by one. A listing would also read all other keys with their
// common prefix, and would need a quorum in every partition.
func (s *snapshot) readKeys(ctx context.Context) error {
	keys := s.keys[:min(len(s.keys), firstPageKeys)]
	events, errs := make([]*Event, len(keys)), make([]error, len(keys))
	marks := make([]string, len(keys))
	concurrent.ForEach(len(keys), maxParallelReads, func(i int) {
		key := []byte(keys[i])
		state, err := s.feed.read(ctx, s.next.Keyspace, key, "", causal.Hash{}, nil)
		errs[i], marks[i] = err, state.ReadInexact
		if err == nil && state.Found() {
			e := newEvent(key, &state, s.next.Values)
			errs[i] = s.memory.Reserve(e.size())
			if errs[i] == nil {
				events[i] = e
			}
		}
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	s.events = slices.DeleteFunc(events, func(e *Event) bool { return e == nil })
	s.inexact = cmp.Or(s.inexact, cmp.Or(marks...))
	s.keys = s.keys[len(keys):]
	s.done = len(s.keys) == 0
	return nil
}

func (s *snapshot) listPrefix(ctx context.Context) error {
	page, err := s.feed.opts.Reader.List(ctx, s.next)
	if err != nil {
		return err
	}
	events, size := make([]*Event, len(page.Entries)), 1
	for i, e := range page.Entries {
		state := coordinator.KeyState{
			Response: *e.Answer,
			NewToken: func() string { return e.Answer.Token },
			Bytes:    len(e.Answer.Newest().Bytes) * max(len(e.Answer.Siblings), 1),
		}
		if state.MergeInterrupted() {
			if state, err = s.feed.read(ctx, s.next.Keyspace, e.Key, "", causal.Hash{}, nil); err != nil {
				return err
			}
		}
		events[i] = newEvent(e.Key, &state, s.next.Values)
		size += events[i].size()
	}
	if err := s.memory.Resize(size); err != nil {
		return err
	}
	s.events, s.next.After = events, page.Next
	s.inexact = cmp.Or(s.inexact, page.Inexact)
	s.done = page.Next == nil
	if len(events) > 0 {
		s.next.Limit = min(1+len(events)*pageBytes/size, maxPageKeys)
	}
	return nil
}

// send sends the page that has been read, and all further ones. It calls check before each.
func (s *snapshot) send(ctx context.Context, sink Sink, check func() error) error {
	for failures := 0; ; {
		err := check()
		switch {
		case err != nil:
		case len(s.events) > 0:
			err = sink.Changes(s.events, "")
		case !s.done:
			err = sink.Progress("", schema.ProgressEvent{})
		}
		s.events = nil
		s.memory.Clear()
		if err != nil || s.done {
			return err
		}
		if err := s.readPage(ctx); err == nil {
			failures = 0
		} else {
			failures++
			if failures == maxPageAttempts || !jobs.Pause(ctx, pageRetryInterval) {
				return err
			}
		}
	}
}
