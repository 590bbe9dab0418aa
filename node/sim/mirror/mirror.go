// Package mirror keeps a copy of a keyspace by watching it, and compares the copy with reads.
package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node"
	"dynamo/node/coordinator"
	"dynamo/node/internal/requests/feed"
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
	}
}

// Stats counts the events of each type.
type Stats struct{ Changes, Readies, Resets int }

// Stats returns the counts so far.
func (m *Mirror) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.stats
}

// Follow watches through n until ctx or the stream ends. It resumes where the last call ended, or
// starts with a snapshot. Calls must not overlap.
func (m *Mirror) Follow(ctx context.Context, n *node.Node) error {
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
	stream, err := n.Feed().Open(ctx, feed.Request{Keyspace: m.Keyspace, Cursor: cursor, Snapshot: true, Values: true})
	if err == nil {
		err = stream.Run(ctx, cancel, sink{m})
	}
	if _, reset := errors.AsType[*feed.ResetError](err); reset {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mu.cursor = ""
		m.mu.stats.Resets++
	}
	return err
}

type sink struct{ *Mirror }

func (s sink) Changes(events []*feed.Event, cursor string) error {
	for _, e := range events {
		s.mu.Lock()
		s.mu.last[string(e.Key)] = e
		s.mu.stats.Changes++
		s.mu.Unlock()
		if s.OnChange != nil {
			s.OnChange(e)
		}
	}
	return s.Progress(cursor)
}

func (s sink) Ready(cursor string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.cursor = cursor
	s.mu.stats.Readies++
	return nil
}

func (s sink) Progress(cursor string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.cursor = cursor
	return nil
}

// Difference is a key whose last event does not agree with a read.
type Difference struct {
	Key string
	// Event is zero if there was none.
	Event, Read coordinator.Response
}

// String implements fmt.Stringer.
func (d Difference) String() string {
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
// returns the keys whose last event differs from the read.
func (m *Mirror) Compare(ctx context.Context, n *node.Node) (differences []Difference, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	events := make(map[string]*feed.Event)
	for r := (coordinator.ListRequest{Keyspace: m.Keyspace, Limit: 1000}); ; {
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
