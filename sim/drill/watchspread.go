package drill

import (
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/feed"
	"dynamo/sim"
)

// This file has the drills for a watcher that reads a key after its event.

// writeSlowly replaces the value "old" by "new", which reaches the other primaries after a delay. The watcher's node
// is far from the first primary, so that its reads ask the others. It returns what the read after the last event finds.
func (w *watcher) writeSlowly(delay time.Duration) string {
	w.put(w.at[0], "old", coordinator.QuorumAll)
	var found atomic.Pointer[string]
	w.mirror.OnChange = func(e *feed.Event) {
		w.record(e)
		resp, err := w.TryGet(sim.Call{Via: w.at[1], Keyspace: notes, Key: w.key})
		if err == nil {
			found.Store(new(string(resp.Newest().Bytes)))
		}
	}
	w.slow(w.at[0], w.at[1], 5*time.Millisecond, 5*time.Millisecond, 0)
	w.connect(w.at[1])
	arrival := w.opts.Now().Add(delay)
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if kind := r.Message.Kind(); kind == wire.KindApply || kind == wire.KindObjectsPut || kind == wire.KindObjectsGet {
			time.Sleep(arrival.Sub(w.opts.Now()))
		}
		return r.Send()
	})
	w.put(w.at[0], "new", 0)
	w.Intercept(nil)
	return *found.Load()
}

// readAfterLastEventFindsState has an event of a write that only its coordinator has.
func readAfterLastEventFindsState(w *watcher) {
	if got := w.writeSlowly(500 * time.Millisecond); got != "new" {
		w.Errorf("the read after the last event has found %q", got)
	}
	w.expectShown("old", "new", "new")
}

// eventAwaitsSecondReplica expects no repeated event from the usual delay of replication.
func eventAwaitsSecondReplica(w *watcher) {
	if got := w.writeSlowly(40 * time.Millisecond); got != "new" {
		w.Errorf("the read after the last event has found %q", got)
	}
	w.expectShown("old", "new")
}
