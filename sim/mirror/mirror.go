// Package mirror keeps a copy of a keyspace by watching it, and compares the copy with reads.
package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/internal/delta"
	"dynamo/node/assembly"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/node/services/listing"
)

// Promise is violated if a mirror differs from reads after writes and faults have stopped.
const Promise = "a watcher's last event of a key agrees with a read"

// Mirror is the state of one watcher. Set its fields before the first Follow.
type Mirror struct {
	Keyspace string
	// OnChange, if not nil, is called after each change event.
	OnChange func(e *feed.Event)

	mu struct {
		sync.Mutex
		cursor string
		last   map[string]*feed.Event
		stats  Stats
		// badDeltas has the events whose delta did not give their value.
		badDeltas []Difference
	}
}

// Stats counts the events of each type. Deltas are those of the Changes that had a delta, and PartialSnapshots
// those of the Readies that had a mark.
type Stats struct{ Changes, Readies, Resets, Deltas, PartialSnapshots int }

// Stats returns the counts so far.
func (m *Mirror) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.stats
}

// Follow watches through n until ctx or the stream ends. It resumes where the last call ended, or
// starts with a snapshot. Calls must not overlap.
func (m *Mirror) Follow(ctx context.Context, n *assembly.Node) error {
	if n == nil {
		return errors.New("mirror: the node is down")
	}
	m.mu.Lock()
	cursor := m.mu.cursor
	if cursor == "" {
		m.mu.last = make(map[string]*feed.Event)
	}
	m.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := n.Feed().Open(ctx, feed.Request{Keyspace: m.Keyspace, Cursor: cursor, Snapshot: true, Values: true, Deltas: true})
	if err == nil {
		err = stream.Run(ctx, cancel, sink{m, make(map[string][]byte)})
	}
	if _, reset := errors.AsType[*feed.ResetError](err); reset {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mu.cursor = ""
		m.mu.stats.Resets++
	}
	return err
}

// sink receives the events of one connection.
type sink struct {
	*Mirror
	// values has the value of each key's previous event on this connection.
	values map[string][]byte
}

// checkDeltaLocked applies the delta of an event, if it has one, as a client would.
func (s sink) checkDeltaLocked(e *feed.Event) {
	key := string(e.Key)
	if e.Delta != nil {
		s.mu.stats.Deltas++
		value, err := delta.Apply(s.values[key], e.Delta)
		if err == nil && !bytes.Equal(value, e.State.Value.Bytes) {
			err = errors.New("it gives another value")
		}
		if err != nil {
			s.mu.badDeltas = append(s.mu.badDeltas, Difference{Key: key, Event: e.State.Response, Delta: err})
		}
	}
	delete(s.values, key)
	if e.State.Value != nil {
		s.values[key] = e.State.Value.Bytes
	}
}

func (s sink) Changes(events []*feed.Event, cursor string) error {
	for _, e := range events {
		s.mu.Lock()
		s.mu.last[string(e.Key)] = e
		s.mu.stats.Changes++
		s.checkDeltaLocked(e)
		s.mu.Unlock()
		if s.OnChange != nil {
			s.OnChange(e)
		}
	}
	return s.Progress(cursor, schema.ProgressEvent{})
}

func (s sink) Ready(cursor string, data schema.ReadyEvent) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.cursor = cursor
	s.mu.stats.Readies++
	if data.Inexact != "" {
		s.mu.stats.PartialSnapshots++
	}
	return nil
}

func (s sink) Progress(cursor string, _ schema.ProgressEvent) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.cursor = cursor
	return nil
}

// Difference is a key whose last event does not agree with a read, or that has got a wrong delta.
type Difference struct {
	Key string
	// Event is zero if there was none.
	Event, Read coordinator.Response
	// Delta is the reason why the delta of Event was wrong, or nil.
	Delta error
}

// String implements fmt.Stringer.
func (d Difference) String() string {
	if d.Delta != nil {
		return fmt.Sprintf("the mirror of %s got a wrong delta for %.200s: %v", d.Key, describe(d.Event), d.Delta)
	}
	return fmt.Sprintf("the mirror of %s has %.200s, but a read shows %.200s", d.Key, describe(d.Event), describe(d.Read))
}

func describe(r coordinator.Response) string {
	if !r.Found() {
		return "nothing"
	}
	text := []byte(r.ETag + r.ResolverError)
	if r.Value != nil {
		text = fmt.Appendf(text, " %q", r.Value.Bytes)
	}
	for _, v := range r.Siblings {
		text = fmt.Appendf(text, " %q", v.Bytes)
	}
	return string(text)
}

// Compare reads, through n, every key that is in the mirror or in a listing of the keyspace. It
// returns the keys whose last event differs from the read, and those that have ever got a wrong delta.
func (m *Mirror) Compare(ctx context.Context, n *assembly.Node) (differences []Difference, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	events := make(map[string]*feed.Event)
	for r := (listing.Request{Keyspace: m.Keyspace, Limit: 1000}); ; {
		page, err := n.Requests().List(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, e := range page.Entries {
			events[string(e.Key)] = nil
		}
		r.After = page.Next
		if r.After == nil {
			break
		}
	}
	m.mu.Lock()
	maps.Copy(events, m.mu.last)
	differences = slices.Clone(m.mu.badDeltas)
	m.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(events)) {
		d := Difference{Key: key}
		if d.Read, err = n.Requests().Get(ctx, coordinator.ReadRequest{Keyspace: m.Keyspace, Key: []byte(key)}); err != nil {
			return nil, err
		}
		if e := events[key]; e != nil {
			d.Event = e.State.Response
			d.Event.Token = e.State.NewToken()
		}
		if describe(d.Event) != describe(d.Read) {
			differences = append(differences, d)
		}
	}
	return differences, nil
}
