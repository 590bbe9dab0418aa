package drill

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// This file has the drills for watches in clusters with more nodes than replicas.

// watchWithoutZone stops three of nine nodes. Every key keeps two primaries, so a watch must start, outlast
// context_lifetime, and get no old keys when the zone returns.
func watchWithoutZone(w *watcher) {
	const keys = 32
	for i := range keys {
		w.Put(sim.Call{Via: "n1", Keyspace: notes, Key: fmt.Sprint(i), Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	}
	w.Stop("n3", "n6", "n9")
	w.Wait(detectionDelay)
	w.takeCursor("n1")
	w.connect("n2")
	w.Wait(2 * contextLifetime)
	w.heal()
	if got := w.mirror.Stats(); got.Resets > 0 || got.Changes != keys {
		w.Errorf("got %d resets and %d events, want only the snapshot of %d keys", got.Resets, got.Changes, keys)
	}
}

// longPoll waits for changes of a key until stop is called. checks counts the reads that it would make.
func (w *watcher) longPoll(via, key string) (checks *atomic.Int64, stop func()) {
	checks = new(atomic.Int64)
	ctx, cancel := context.WithCancel(w.Ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		err := w.Node(via).Feed().Await(ctx, notes, []byte(key), func() (bool, time.Duration) {
			checks.Add(1)
			return false, 0
		})
		if err != nil {
			w.Errorf("long poll of %s: %v", key, err)
		}
	})
	return checks, func() {
		cancel()
		wg.Wait()
	}
}

// otherKeysEndNoPolls writes keys that nobody watches.
func otherKeysEndNoPolls(w *watcher) {
	const writes = 100
	_, stop := w.longPoll("n1", "quiet")
	defer stop()
	w.Wait(detectionDelay)
	var polls atomic.Int64
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindPoll {
			polls.Add(1)
		}
		return r.Send()
	})
	for i := range writes {
		w.Put(sim.Call{Via: "n2", Keyspace: notes, Key: fmt.Sprint(i), Value: "v"})
		w.Wait(10 * time.Millisecond)
	}
	if got := polls.Load(); got > writes/5 {
		w.Errorf("%d writes of other keys have caused %d polls", writes, got)
	}
	w.connect("n1")
}

// newWatcherWidensPolls adds watchers while the members hold polls for another key.
func newWatcherWidensPolls(w *watcher) {
	_, stopQuiet := w.longPoll("n1", "quiet")
	defer stopQuiet()
	w.Wait(6 * time.Second)
	checks, stop := w.longPoll("n1", "other")
	defer stop()
	for _, pause := range []time.Duration{time.Millisecond, 6 * time.Second} { // before and after polls name the key
		w.Wait(pause)
		before := checks.Load()
		w.Put(sim.Call{Via: "n2", Keyspace: notes, Key: "other", Value: "v"})
		w.Until(100*time.Millisecond, "the long poll is woken", func() bool { return checks.Load() > before })
	}
	w.connect("n1")
	w.put("n2", "v", 0)
	w.expectShown("v")
}

// replyOmitsNewWatcher adds a watcher while the members' replies cannot be interrupted. Those replies pass a
// write of its key without reporting it.
func replyOmitsNewWatcher(w *watcher) {
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() != wire.KindPoll {
			return r.Send()
		}
		return finishPoll(w, r)
	})
	_, stop := w.longPoll("n1", "quiet")
	defer stop()
	w.Wait(6 * time.Second)
	w.connect("n1")
	w.put("n2", "v", coordinator.QuorumAll)
	w.Intercept(nil)
	w.Wait(6 * time.Second)
	w.expectShown("v")
}

// afterFailedPolls runs steps right after the only replica of w.key has refused the polls of the node via. That member
// then holds a poll with the prefixes of via's watchers, which do not include w.key. onPoll handles its polls.
func afterFailedPolls(onPoll func(*watcher, sim.Request) (wire.Message, error), steps func(w *watcher, via string)) func(*watcher) {
	return func(w *watcher) {
		member, via := w.at[0], w.at[1]
		_, stop := w.longPoll(via, "quiet")
		defer stop()
		w.Wait(detectionDelay)
		recovery := w.opts.Now().Add(15 * time.Second)
		w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			switch {
			case r.Message.Kind() != wire.KindPoll || r.To != member:
				return r.Send()
			case w.opts.Now().Before(recovery):
				return nil, errRefused()
			}
			return onPoll(w, r)
		})
		w.Wait(recovery.Sub(w.opts.Now()) + time.Second/2)
		steps(w, via)
	}
}

func sendPoll(_ *watcher, r sim.Request) (wire.Message, error) { return r.Send() }

// otherKeyEndsNoPrefixPoll writes a key that nobody watches.
func otherKeyEndsNoPrefixPoll(w *watcher) {
	var replies atomic.Int64
	countReplies := func(_ *watcher, r sim.Request) (wire.Message, error) {
		defer replies.Add(1)
		return r.Send()
	}
	afterFailedPolls(countReplies, func(w *watcher, via string) {
		w.put(via, "v", coordinator.QuorumAll)
		if replies.Load() > 0 {
			w.Errorf("a write of another key has ended the poll")
		}
		w.connect(via)
	})(w)
}

// newWatcherWidensPrefixPoll adds a watcher of a key that the member's poll does not name.
func newWatcherWidensPrefixPoll(w *watcher, via string) {
	checks, stop := w.longPoll(via, w.key)
	defer stop()
	w.Wait(time.Second)
	before := checks.Load()
	w.put(via, "v", coordinator.QuorumAll)
	if checks.Load() == before {
		w.Errorf("the long poll was not woken")
	}
	w.connect(via)
}

// finishPoll ignores that the poll's sender may abandon it, like a reply that is already on its way.
func finishPoll(w *watcher, r sim.Request) (wire.Message, error) {
	return w.Node(r.To).Handle(w.Ctx, r.From, r.Message)
}

// prefixReplyOmitsNewWatcher adds a watcher, and then gets a reply that passes a write of its key without reporting it.
func prefixReplyOmitsNewWatcher(w *watcher, via string) {
	w.connect(via)
	w.put(via, "v", coordinator.QuorumAll)
	w.Intercept(nil)
	w.Wait(6 * time.Second)
	w.expectShown("v")
}
