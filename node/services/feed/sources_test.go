package feed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/delta"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

// fixedReader gives the same result for every key.
type fixedReader struct {
	Reader
	state coordinator.KeyState
	err   error
}

func (r *fixedReader) ReadChangedSince(context.Context, string, []byte, string, causal.Hash, *coordinator.KeyState) (coordinator.KeyState, error) {
	return r.state, r.err
}

// sourcesTest is a hub whose changes the test reports.
type sourcesTest struct {
	hub    *hub
	reader fixedReader
}

func newSourcesTest() *sourcesTest {
	s := &sourcesTest{}
	s.hub = &hub{feed: New(Options{Now: time.Now, Reader: &s.reader, SentBytes: 1 << 20, SourceBytes: maxSourceBytes, Limits: config.Limits{RequestTimeout: time.Hour}})}
	s.hub.mu.reading = make(map[string]chan struct{})
	return s
}

func (s *sourcesTest) subscribe() *subscriber {
	return s.hub.subscribe(Request{Values: true, Deltas: true}, cursor{}, func(error) {})
}

// setVersion makes reads return a large value, or none for version 0. A delta from one version does not
// fit any other.
func (s *sourcesTest) setVersion(version int) {
	s.reader = fixedReader{state: coordinator.KeyState{Hash: causal.Hash{byte(version), 1}}}
	if version == 0 {
		return
	}
	value := []byte(strings.Repeat("x", version))
	for i := range 300 {
		value = fmt.Append(value, i, " ")
	}
	s.reader.state.Value = &causal.Value{Bytes: value}
	s.reader.state.Bytes = len(value)
}

// report reads a key. It reports a hash that no read returns, as a stale replica would.
func (s *sourcesTest) report(key string, only *subscriber) {
	_, _ = s.hub.readAndQueue(context.Background(), "n1", wire.ChangedKey{Key: []byte(key)}, only, context.Background) // the events show a failure
}

func (s *sourcesTest) drain(sub *subscriber) []*Event {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	events := sub.drainLocked()
	sub.releaseLocked(events)
	return events
}

func (s *sourcesTest) cached() (sources, size int) {
	c := &s.hub.feed.sources
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.byKey), c.mu.bytes
}

func TestWatchersShareOneDelta(t *testing.T) {
	s := newSourcesTest()
	first, second := s.subscribe(), s.subscribe()
	for version := 1; version <= 2; version++ {
		s.setVersion(version)
		s.report("k", nil)
	}
	a, b := s.drain(first), s.drain(second)
	if len(a) != 2 || len(b) != 2 || a[0].Delta != nil || a[1].Delta == nil || a[1] != b[1] {
		t.Errorf("got the events %v and %v", a, b)
	}
}

func TestSourceIsRemoved(t *testing.T) {
	for name, event := range map[string]func(*sourcesTest, *subscriber){
		"purge": func(s *sourcesTest, _ *subscriber) {
			s.setVersion(0)
			s.report("k", nil)
		},
		"unreadable change": func(s *sourcesTest, _ *subscriber) {
			s.reader.err = errors.New("no quorum")
			s.report("k", nil)
		},
		"expiry without an event": func(*sourcesTest, *subscriber) { time.Sleep(time.Minute + time.Millisecond) },
		"last watcher leaves":     func(_ *sourcesTest, sub *subscriber) { sub.close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSourcesTest()
			sub := s.subscribe()
			s.setVersion(1)
			s.reader.state.ExpiresInMs = 60_000
			s.report("k", nil)
			if sources, _ := s.cached(); sources != 1 {
				t.Fatalf("%s: there are %d sources at first", name, sources)
			}
			event(s, sub)
			if sources, size := s.cached(); sources != 0 || size != 0 {
				t.Errorf("%s: %d sources of %d bytes are left", name, sources, size)
			}
		})
	}
}

func TestSourcesAreBounded(t *testing.T) {
	s := newSourcesTest()
	sub := s.subscribe()
	report := func(key, version int) (isDelta bool) {
		s.setVersion(version)
		s.reader.state.Bytes = 1 << 20
		s.report(fmt.Sprint(key), nil)
		return s.drain(sub)[0].Delta != nil
	}
	for key := range 100 {
		report(key, 1)
	}
	if _, size := s.cached(); size > maxSourceBytes {
		t.Errorf("the sources have %d bytes", size)
	}
	if !report(99, 2) || report(0, 2) {
		t.Error("the newest key must have a source, and the oldest must not")
	}
}

// Every delta fits its subscriber's previous event, in any order of live reads, reads for one subscriber,
// failed reads and subscriptions.
func TestDeltasFitThePreviousEvent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newSourcesTest()
		subscribers := []*subscriber{s.subscribe(), s.subscribe(), s.subscribe()}
		previous := make(map[*subscriber][]byte)
		for range 40 {
			s.setVersion(rapid.IntRange(0, 4).Draw(t, "version"))
			if rapid.IntRange(0, 4).Draw(t, "merge") == 0 {
				s.reader.state.Hash = causal.Hash{9} // two merges of one object can differ
			}
			i := rapid.IntRange(0, len(subscribers)-1).Draw(t, "subscriber")
			switch rapid.IntRange(0, 7).Draw(t, "step") {
			case 0:
				subscribers[i].close()
				subscribers[i] = s.subscribe()
			case 1:
				s.reader.err = errors.New("no quorum")
				s.report("k", nil)
			case 2, 3:
				s.report("k", subscribers[i])
			default:
				s.report("k", nil)
			}
			for _, sub := range subscribers {
				for _, e := range s.drain(sub) {
					var value []byte
					if e.State.Value != nil {
						value = e.State.Value.Bytes
					}
					if e.Delta != nil {
						got, err := delta.Apply(previous[sub], e.Delta)
						if err != nil || !bytes.Equal(got, value) {
							t.Fatalf("a delta gives %.10q, %v; want %.10q", got, err, value)
						}
					}
					previous[sub] = value
				}
			}
		}
		for _, sub := range subscribers {
			sub.close()
		}
		if sources, size := s.cached(); sources != 0 || size != 0 {
			t.Errorf("%d sources of %d bytes are left", sources, size)
		}
	})
}
