package feed

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
	"dynamo/node/model/causal"
	"dynamo/node/replication/memory"
)

const testValueBytes = 100_000

// newMemoryTest returns a hub whose keys all have a large value, and a function that opens accounts. Their
// budget has room for one such event, and another request has its overdraft.
func newMemoryTest(t *testing.T) (s *sourcesTest, account func() *memory.Account) {
	s = newSourcesTest()
	s.hub.feed.opts.Limits.MaxInflightBytes = freeQueueDivisor * 3 * testValueBytes / 2
	s.setVersion(1)
	s.reader.state.Value = &causal.Value{Bytes: make([]byte, testValueBytes)}
	s.reader.state.Bytes = testValueBytes
	budget := memory.NewBudget(memory.Options{LimitBytes: 3 * testValueBytes / 2, MaxWaiting: 1, Now: time.Now})
	account = func() *memory.Account {
		a := &memory.Account{}
		a.Open(budget, fair.User{})
		return a
	}
	assert.OK(t, account().NewReservation().Reserve(2*testValueBytes))
	return s, account
}

func TestCatchingUpReservesMemory(t *testing.T) {
	s, account := newMemoryTest(t)
	var aborted error
	subscribe := func() *subscriber {
		return s.hub.subscribe(Request{Values: true, Memory: account()}, cursor{}, func(err error) { aborted = err })
	}
	first, second := subscribe(), subscribe()
	s.report("a", first)
	s.drain(first)
	s.report("b", second)
	s.report("live", nil) // shared events are not charged
	assert.OK(t, aborted)
	s.report("c", first)
	if !errors.Is(aborted, memory.ErrExhausted) || !first.closed || second.closed {
		t.Errorf("got %v, want only the subscriber without memory to end", aborted)
	}
}

func TestLiveEventsAreChargedBeyondTheFreeAmount(t *testing.T) {
	s, account := newMemoryTest(t)
	var subscribers []*subscriber
	for _, key := range []string{"a", "b", "c", "d"} {
		r := Request{Prefix: []byte(key), Values: true, Memory: account()}
		subscribers = append(subscribers, s.hub.subscribe(r, cursor{}, func(error) {}))
		s.report(key, nil)
	}
	// Two events are free, and the budget has room for the third.
	for i, sub := range subscribers {
		if want := i == 3; sub.closed != want {
			t.Errorf("subscriber %d: closed is %v, want %v", i, sub.closed, want)
		}
	}
}

// discardSink accepts all changes.
type discardSink struct{ Sink }

func (discardSink) Changes([]*Event, string) error { return nil }

func TestSnapshotHoldsMemoryUntilSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, account := newMemoryTest(t)
		start := func() *snapshot {
			r := Request{Keys: []string{"k"}, Values: true, Memory: account()}
			return newSnapshot(s.hub.feed, r, selectionOf(r))
		}
		first, second := start(), start()
		assert.OK(t, first.readPage(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := second.readPage(ctx); !errors.Is(err, memory.ErrExhausted) {
			t.Errorf("got %v, want ErrExhausted", err)
		}
		assert.OK(t, first.send(t.Context(), discardSink{}, func() error { return nil }))
		assert.OK(t, second.readPage(t.Context()))
		if len(second.events) != 1 {
			t.Errorf("got %d events, want 1", len(second.events))
		}
	})
}
