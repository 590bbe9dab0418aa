package drill

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/sim"
)

// This file has the drills for the filters that members store for the watchers of other nodes. Their keys have one
// replica, so no other member makes up for a change that one has skipped.

// eventDelay is the time in which an event must arrive if no message is delayed.
const eventDelay = 50 * time.Millisecond

// follower keeps the last value that a watch or a long poll has seen of one key.
type follower struct {
	key   string
	value atomic.Pointer[string]
	// cursor is the latest one of a watch.
	cursor atomic.Pointer[string]
	// caughtUpWith is nil until a resumed watch has caught up, and then has the value of that moment.
	caughtUpWith atomic.Pointer[string]
	stop         func()
}

func (f *follower) shows(value string) bool {
	got := f.value.Load()
	return got != nil && *got == value
}

func (f *follower) see(v *causal.Value) {
	if v != nil {
		f.value.Store(new(string(v.Bytes)))
	}
}

func (f *follower) Changes(events []*feed.Event, cursor string) error {
	for _, e := range events {
		if string(e.Key) == f.key {
			f.see(e.State.Value)
		}
	}
	return f.Progress(cursor, schema.ProgressEvent{})
}

func (f *follower) Ready(cursor string, _ schema.ReadyEvent) error {
	return f.Progress(cursor, schema.ProgressEvent{})
}

func (f *follower) Progress(cursor string, data schema.ProgressEvent) error {
	if data.CaughtUp {
		f.caughtUpWith.Store(cmp.Or(f.value.Load(), new("")))
	}
	f.cursor.Store(&cursor)
	return nil
}

// follow runs a follower until its stop is called, or the drill ends.
func (w *watcher) follow(key string, run func(context.Context, *follower)) *follower {
	ctx, cancel := context.WithCancel(w.Ctx)
	var wg sync.WaitGroup
	f := &follower{key: key, stop: func() {
		cancel()
		wg.Wait()
	}}
	wg.Go(func() { run(ctx, f) })
	w.followers = append(w.followers, f)
	return f
}

// followByStream returns once a watch of the key is ready. It watches the key as a prefix if isPrefix is set.
func (w *watcher) followByStream(via, key string, isPrefix bool, cursor string) *follower {
	r := feed.Request{Keyspace: notes, Keys: []string{key}, Values: true, Cursor: cursor}
	if isPrefix {
		r.Keys, r.Prefix = nil, []byte(key)
	}
	stream, err := w.Node(via).Feed().Open(w.Ctx, r)
	w.Must(err)
	f := w.follow(key, func(ctx context.Context, f *follower) {
		ctx, abort := context.WithCancelCause(ctx)
		defer abort(nil)
		_ = stream.Run(ctx, abort, f) // the follower's value shows any failure
	})
	w.Wait(time.Millisecond)
	return f
}

// followByPoll reads the key whenever a long poll is woken, and repeats a read that fails.
func (w *watcher) followByPoll(via, key string) *follower {
	n := w.Node(via)
	f := w.follow(key, func(ctx context.Context, f *follower) {
		_ = n.Feed().Await(ctx, notes, []byte(key), func() (bool, time.Duration) { // as in followByStream
			resp, err := w.TryGet(sim.Call{Via: via, Keyspace: notes, Key: key})
			if err != nil {
				return false, time.Second
			}
			f.see(resp.Value)
			return false, 0
		})
	})
	w.Wait(time.Millisecond)
	return f
}

// overwrite replaces the value of a key.
func (w *watcher) overwrite(key, value string) {
	call := sim.Call{Via: "n1", Keyspace: notes, Key: key}
	call.Token, call.Value = w.Get(call).Token, value
	w.Put(call)
}

func (w *watcher) expectSeen(within time.Duration, value string, followers ...*follower) {
	w.Wait(within)
	for _, f := range followers {
		if !f.shows(value) {
			w.Errorf("the watcher of %s has not seen %q within %v", f.key, value, within)
		}
	}
}

// startHubs gives the nodes a watcher, and waits until all members have their filters.
func (w *watcher) startHubs(ids ...string) {
	for _, id := range ids {
		w.followByPoll(id, "quiet")
	}
	w.Wait(time.Second)
}

// ownedBy returns a key whose only replica is on a node.
func (w *watcher) ownedBy(id string, number int) string {
	for i := 1000 * number; ; i++ {
		if key, at := w.pickKey(notes, i); at[0] == id {
			return key
		}
	}
}

// pollCount counts polls and their bytes.
type pollCount struct{ calls, bytes atomic.Int64 }

func (w *watcher) countPolls() *pollCount {
	c := new(pollCount)
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindPoll {
			c.calls.Add(1)
			c.bytes.Add(int64(len(r.Message.AppendTo(nil))))
		}
		return r.Send()
	})
	return c
}

// writeUnwatched writes keys with the prefix of the watched ones, and takes 2 ms for each.
func (w *watcher) writeUnwatched(from, count int) {
	for i := from; i < from+count; i++ {
		w.Put(sim.Call{Via: "n2", Keyspace: notes, Key: fmt.Sprintf("user:%d:other", i), Value: "v"})
		w.Wait(2 * time.Millisecond)
	}
}

// onAdditions passes the calls that add terms to a filter to f.
func (w *watcher) onAdditions(f func(ctx context.Context, r sim.Request, m *wire.Poll) (wire.Message, error)) {
	w.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if m, ok := r.Message.(*wire.Poll); ok && m.HeadOnly && m.Filter != nil {
			return f(ctx, r, m)
		}
		return r.Send()
	})
}

// arrivalsKeepFilters opens watches and long polls between writes of other keys. A watch may call each member once, a
// long poll only the owner of its key, and the writes none.
func arrivalsKeepFilters(w *watcher) {
	const rounds = 20
	w.startHubs(w.IDs...)
	polls := w.countPolls()
	var followers []*follower
	for i := range rounds {
		via := w.IDs[i%len(w.IDs)]
		followers = append(followers,
			w.followByStream(via, fmt.Sprintf("user:%d:prefix", i), true, ""),
			w.followByStream(via, fmt.Sprintf("user:%d:key", i), false, ""),
			w.followByPoll(via, fmt.Sprintf("user:%d:poll", i)))
		w.writeUnwatched(5*i, 5)
	}
	if got, want := polls.calls.Load(), int64(rounds*(2*len(w.IDs)+1)); got > want {
		w.Errorf("the arrivals and the writes of other keys have caused %d polls, want at most %d", got, want)
	}
	for _, f := range followers {
		w.overwrite(f.key, "v")
	}
	w.expectSeen(eventDelay, "v", followers...)
	w.connect("n1")
}

// manyWatchersKeepFilters has more watched keys than prefixes in a poll could tell from the others.
func manyWatchersKeepFilters(w *watcher) {
	const watches, keysOfEach, writes = 10, 1000, 100
	var followers []*follower
	for i := range watches {
		r := feed.Request{Keyspace: notes, Values: true}
		for k := range keysOfEach {
			r.Keys = append(r.Keys, fmt.Sprintf("user:%d:key", i*keysOfEach+k))
		}
		stream, err := w.Node("n1").Feed().Open(w.Ctx, r)
		w.Must(err)
		followers = append(followers, w.follow(r.Keys[i], func(ctx context.Context, f *follower) {
			_ = stream.Run(ctx, func(error) {}, f) // the follower's value shows any failure
		}))
	}
	w.Wait(time.Second)
	w.Stop("n3")
	w.Start("n3")
	w.Wait(6 * time.Second)
	polls := w.countPolls()
	w.writeUnwatched(0, writes)
	for _, f := range followers {
		w.overwrite(f.key, "v")
	}
	w.expectSeen(eventDelay, "v", followers...)
	if calls, bytes := polls.calls.Load(), polls.bytes.Load(); calls > int64(watches+len(w.IDs)) || bytes > 100*calls {
		w.Errorf("%d writes of watched keys and %d of others have caused %d polls with %d bytes", watches, writes, calls, bytes)
	}
	w.connect("n1")
}

// writeBeforeAddition writes a key while the addition of its term is delayed, and then lets finish end that call. If
// passing is not empty, a write of that watched key ends the poll that has skipped the change.
func (w *watcher) writeBeforeAddition(number int, passing string, finish func(sim.Request, *wire.Poll) (wire.Message, error)) {
	const delay = 200 * time.Millisecond
	polled, streamed := w.ownedBy("n2", 2*number), w.ownedBy("n2", 2*number+1)
	// A resumed watch makes no call before it is ready.
	first := w.followByStream("n3", streamed, false, "")
	first.stop()
	w.onAdditions(func(ctx context.Context, r sim.Request, m *wire.Poll) (wire.Message, error) {
		jobs.Pause(ctx, delay)
		return finish(r, m)
	})
	for _, start := range []func() *follower{
		func() *follower { return w.followByPoll("n1", polled) },
		func() *follower { return w.followByStream("n1", streamed, false, *first.cursor.Load()) },
	} {
		f := start()
		w.Wait(eventDelay)
		w.overwrite(f.key, "early")
		if passing != "" {
			w.overwrite(passing, "v")
		}
		w.expectSeen(delay, "early", f)
		w.overwrite(f.key, "late")
		w.expectSeen(eventDelay, "late", f)
	}
	w.Intercept(nil)
}

// slowAdditionLosesNothing lets the member skip a write before it learns of the watcher.
func slowAdditionLosesNothing(w *watcher) {
	w.startHubs("n1")
	w.writeBeforeAddition(0, "", func(r sim.Request, _ *wire.Poll) (wire.Message, error) { return r.Send() })
	// The member's buffer does not reach back far enough to list the changes.
	w.writeBeforeAddition(1, "", func(r sim.Request, m *wire.Poll) (wire.Message, error) {
		old := *m
		old.Since.Epoch--
		return w.Node(r.To).Handle(w.Ctx, r.From, &old)
	})
	w.connect("n1")
}

// failedAdditionLosesNothing fails additions while the polls go on.
func failedAdditionLosesNothing(w *watcher) {
	passing := w.followByPoll("n1", w.ownedBy("n2", 9)).key
	w.Wait(time.Second)
	w.writeBeforeAddition(0, passing, func(sim.Request, *wire.Poll) (wire.Message, error) {
		return nil, &problem.Error{Code: problem.Overloaded, Retryable: true}
	})
	w.writeBeforeAddition(1, "", func(r sim.Request, m *wire.Poll) (wire.Message, error) {
		return w.Node(r.To).Handle(w.Ctx, r.From, withOtherFilter(m))
	})
	w.connect("n1")
}

// withOtherFilter returns a copy of m that names a filter which no member has.
func withOtherFilter(m *wire.Poll) *wire.Poll {
	poll, filter := *m, *m.Filter
	filter.ID++
	poll.Filter = &filter
	return &poll
}

// lostFilterIsSentAgain lets a member lose the filter between two polls, as in a quick restart.
func lostFilterIsSentAgain(w *watcher) {
	f := w.followByStream("n1", w.ownedBy("n2", 0), false, "")
	w.Wait(time.Second)
	var isLost atomic.Bool
	isLost.Store(true)
	w.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		m, ok := r.Message.(*wire.Poll)
		if !ok || r.To != "n2" || m.Filter == nil {
			return r.Send()
		}
		if m.Filter.Whole {
			isLost.Store(false)
		}
		if !isLost.Load() {
			return r.Send()
		}
		jobs.Pause(ctx, time.Millisecond)
		return w.Node(r.To).Handle(w.Ctx, r.From, withOtherFilter(m))
	})
	for _, value := range []string{"a", "b"} {
		w.overwrite(f.key, value)
		w.expectSeen(eventDelay, value, f)
	}
	w.Intercept(nil)
	w.connect("n1")
}

// departedWatcherEndsNoPolls writes a key after its watcher has left, and while another has returned.
func departedWatcherEndsNoPolls(w *watcher) {
	const writes = 50
	w.startHubs("n1")
	gone, back := w.ownedBy("n2", 0), w.ownedBy("n2", 1)
	w.followByPoll("n1", gone).stop()
	w.followByStream("n1", gone, true, "").stop()
	w.followByPoll("n1", back).stop()
	w.Wait(2 * time.Second) // the terms expire while n2 holds a poll
	f := w.followByPoll("n1", back)
	polls := w.countPolls()
	for i := range writes {
		w.overwrite(gone, fmt.Sprint(i))
		w.Wait(10 * time.Millisecond)
	}
	if got := polls.calls.Load(); got > writes/5 {
		w.Errorf("%d writes of a key whose watchers have left have caused %d polls", writes, got)
	}
	w.overwrite(back, "v")
	w.expectSeen(eventDelay, "v", f)
	w.connect("n1")
}

// additionOvertakesRemoval watches a key again while the poll that removes its term is delayed.
func additionOvertakesRemoval(w *watcher) {
	const delay = 200 * time.Millisecond
	w.startHubs("n1")
	key := w.ownedBy("n2", 0)
	w.followByPoll("n1", key).stop()
	w.Wait(2 * time.Second)
	w.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if m, ok := r.Message.(*wire.Poll); ok && m.Filter != nil && len(m.Filter.Removed) > 0 {
			jobs.Pause(ctx, delay)
		}
		return r.Send()
	})
	w.overwrite(key, "ends the poll")
	w.Wait(eventDelay)
	f := w.followByPoll("n1", key)
	w.Wait(delay)
	w.overwrite(key, "v")
	w.expectSeen(eventDelay, "v", f)
	w.connect("n1")
}

// filtersFollowMoves moves watched keys to members whose filters lack them.
func filtersFollowMoves(w *watcher) {
	const keys, writes = 8, 100
	var followers []*follower
	for i := range keys {
		followers = append(followers, w.followByPoll("n1", w.ownedBy("n4", i)))
	}
	w.Wait(time.Second)
	w.decommission("n1", "n4")
	w.Wait(6 * time.Second)
	polls := w.countPolls()
	w.writeUnwatched(0, writes)
	if got := polls.calls.Load(); got > int64(len(w.IDs)) {
		w.Errorf("after the move, %d writes of other keys have caused %d polls", writes, got)
	}
	for _, f := range followers {
		w.overwrite(f.key, "v")
	}
	w.expectSeen(eventDelay, "v", followers...)
	w.connect("n1")
}

// hubMissesMove gives a member a filter from before it got any partition.
func hubMissesMove(w *watcher) {
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		m, ok := r.Message.(*wire.Poll)
		if !ok || m.Filter == nil || !m.Filter.Whole {
			return r.Send()
		}
		poll, filter := *m, *m.Filter
		filter.Partitions, filter.Added = nil, nil
		poll.Filter = &filter
		return w.Node(r.To).Handle(w.Ctx, r.From, &poll)
	})
	f := w.followByPoll("n1", w.ownedBy("n2", 0))
	w.Wait(time.Second)
	w.overwrite(f.key, "v")
	w.expectSeen(eventDelay, "v", f)
	w.Intercept(nil)
	w.connect("n1")
}

// watchersComeAndGo starts and stops watchers at random, while polls are delayed, fail, and meet restarts. After each
// round, every watcher must have seen the last write that followed its start.
func watchersComeAndGo(w *watcher) {
	const rounds, steps, keys = 6, 60, 12
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(w.opts.Seed, 1))
	intN := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return random.IntN(n)
	}
	w.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		m, ok := r.Message.(*wire.Poll)
		if !ok {
			return r.Send()
		}
		jobs.Pause(ctx, time.Duration(intN(40))*time.Millisecond)
		reply, err := r.Send()
		jobs.Pause(ctx, time.Duration(intN(40))*time.Millisecond)
		if m.Filter != nil && intN(20) == 0 {
			return nil, &problem.Error{Code: problem.Overloaded, Retryable: true}
		}
		return reply, err
	})
	followers, want := make([]*follower, keys), make([]string, keys)
	for round := range rounds {
		for step := range steps {
			i, via := intN(keys), w.IDs[intN(2)]
			key := fmt.Sprintf("user:%d:", i)
			switch f := followers[i]; {
			case f == nil && intN(2) == 0:
				followers[i] = w.followByPoll(via, key)
			case f == nil:
				followers[i] = w.followByStream(via, key, intN(2) == 0, "")
			case intN(3) == 0:
				f.stop()
				followers[i], want[i] = nil, ""
				continue
			}
			w.Wait(time.Duration(intN(30)) * time.Millisecond)
			want[i] = fmt.Sprint(round, ".", step)
			w.overwrite(key, want[i])
		}
		if round%2 == 1 {
			w.Stop("n3")
			w.Start("n3")
		}
		w.Wait(3 * time.Second)
		for i, f := range followers {
			if f != nil {
				w.expectSeen(0, want[i], f)
			}
		}
	}
	w.Intercept(nil)
	w.connect("n1")
}
