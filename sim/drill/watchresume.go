package drill

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// This file has the drills for the event with which a resumed watch reports that it has caught up.

// takeKeyCursor returns the cursor of a watch of the key as a prefix.
func (w *watcher) takeKeyCursor(via string) string {
	f := w.followByStream(via, w.key, true, "")
	w.Wait(time.Second)
	f.stop()
	if f.caughtUpWith.Load() != nil {
		w.Errorf("a watch without a cursor reports that it has caught up")
	}
	return *f.cursor.Load()
}

func (w *watcher) expectCaughtUp(f *follower, within time.Duration, value string) {
	w.Until(within, "the watch has caught up", func() bool { return f.caughtUpWith.Load() != nil })
	if got := *f.caughtUpWith.Load(); got != value {
		w.Errorf("the watch has caught up with the value %q, want %q", got, value)
	}
}

// delayPolls delays the polls that reach a member from other nodes. It also stops repairs, after which more members
// would report a write.
func (w *watcher) delayPolls(id string, d time.Duration) {
	w.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		switch kind := r.Message.Kind(); {
		case r.From == r.To:
		case kind == wire.KindObjectsPut || kind == wire.KindObjectsGet:
			return nil, errRefused()
		case kind == wire.KindPoll && r.To == id:
			time.Sleep(d)
		}
		return r.Send()
	})
}

// writeWithout writes the key while one of its primaries is down, and starts that again without a repair.
func (w *watcher) writeWithout(id, via, value string) {
	w.Stop(id)
	w.Wait(detectionDelay)
	w.put(via, value, 0)
	w.Wait(w.limits.MaxTimeout)
	w.delayPolls(id, 0)
	w.Start(id)
	w.Wait(detectionDelay)
}

// resumedWatchCatchesUp resumes after more changes than one poll returns. The key's own is the latest.
func resumedWatchCatchesUp(w *watcher) {
	cursor := w.takeKeyCursor(w.at[0])
	w.expectCaughtUp(w.followByStream(w.at[1], w.key, true, cursor), eventDelay, "")
	w.followers[len(w.followers)-1].stop()

	var others []coordinator.WriteRequest
	for i := range 600 {
		others = append(others, coordinator.WriteRequest{Keyspace: notes, Key: fmt.Appendf(nil, "%s/%d", w.key, i)})
	}
	w.WriteBatch(w.at[0], others)
	w.put(w.at[0], "last", coordinator.QuorumAll)
	w.expectCaughtUp(w.followByStream(w.at[1], w.key, true, cursor), time.Second, "last")
	w.connect(w.at[0])
}

// catchingUpNeedsQuorum resumes on the primary that has missed a write. Another one is down, and the third is slow.
func catchingUpNeedsQuorum(w *watcher) {
	cursor := w.takeKeyCursor(w.at[0])
	w.writeWithout(w.at[2], w.at[0], "v")
	w.Stop(w.at[0])
	w.Wait(detectionDelay)
	w.delayPolls(w.at[1], 3*time.Second/2)
	w.expectCaughtUp(w.followByStream(w.at[2], w.key, true, cursor), time.Minute, "v")
	w.Intercept(nil)
	w.connect(w.at[1])
}

// catchingUpAwaitsSlowMember expects a short wait for a member that the quorum does not need, and no long one.
func catchingUpAwaitsSlowMember(w *watcher) {
	cursor := w.takeKeyCursor(w.at[0])
	w.put(w.at[0], "v", coordinator.QuorumAll)
	w.delayPolls(w.at[2], 100*time.Millisecond)
	f := w.followByStream(w.at[0], w.key, true, cursor)
	w.expectCaughtUp(f, time.Second, "v")
	f.stop()
	again := w.followByStream(w.at[1], w.key, true, *f.cursor.Load())
	w.Wait(time.Second)
	if again.value.Load() != nil {
		w.Errorf("the next watch gets the change again")
	}

	w.delayPolls(w.at[2], 10*time.Second)
	w.expectCaughtUp(w.followByStream(w.at[1], w.key, true, cursor), 2*time.Second, "v")
	w.Intercept(nil)
	w.connect(w.at[0])
}

// catchingUpReadsDeferredMember resumes a watch that began while a primary was down. That one later has the only
// reachable copy of a write.
func catchingUpReadsDeferredMember(w *watcher) {
	w.Stop(w.at[2])
	w.Wait(detectionDelay)
	cursor := w.takeKeyCursor(w.at[0])
	w.heal()
	w.writeWithout(w.at[1], w.at[0], "v")
	w.Stop(w.at[0])
	w.Wait(detectionDelay)
	w.expectCaughtUp(w.followByStream(w.at[1], w.key, true, cursor), time.Second, "v")
	w.Intercept(nil)
	w.connect(w.at[1])
}
