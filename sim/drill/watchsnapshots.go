package drill

import (
	"context"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/node/services/feed"
	"dynamo/sim"
)

// This file has the drills for the cursors of disks that go back to an earlier state. No tombstone tells a watcher
// that a key from after that state is gone.

// snapshotsReset puts snapshots of all disks back, from stopped or from running nodes. Only the later cursor is lost.
func snapshotsReset(areStopped bool) func(*watcher) {
	return func(w *watcher) {
		w.connect(w.at[0])
		for _, value := range []string{"a", "b", "c", "d"} { // a burst takes the stored bound ahead of the changes
			w.Put(sim.Call{Via: w.at[0], Keyspace: notes, Key: "other-" + value, Value: value})
		}
		w.Wait(time.Second)
		earlier := w.takeKeyCursor(w.at[0])
		w.disconnect()
		if areStopped {
			w.Stop(w.IDs...)
		}
		snapshots := make(map[string]*sim.Disk)
		for _, id := range w.IDs {
			snapshots[id] = w.Snapshot(id)
		}
		w.heal()
		w.put(w.at[0], "lost", coordinator.QuorumAll)
		w.takeCursor(w.at[0])
		w.expectNoReset()

		w.PowerCut(w.IDs...)
		for id, snapshot := range snapshots {
			w.Restore(id, snapshot)
		}
		w.Start(w.IDs...)
		w.heal()
		w.expectCaughtUp(w.followByStream(w.at[1], w.key, true, earlier), time.Second, "")
		w.connect(w.at[1])
		w.expectReset()
	}
}

// snapshotResetsOpenStream puts back the disk with the only copy of the key, while another node serves the watch.
func snapshotResetsOpenStream(w *watcher) {
	w.connect(w.at[1])
	snapshot := w.Snapshot(w.at[0])
	w.put(w.at[0], "lost", 0)
	w.PowerCut(w.at[0])
	w.Restore(w.at[0], snapshot)
	w.heal()
	w.expectReset()
}

// crashAfterEventKeepsCursor cuts the power at the moment of an event, after one change and after a burst.
func crashAfterEventKeepsCursor(w *watcher) {
	for _, values := range [][]string{{"one"}, {"a", "b", "c", "d", "e"}} {
		arrived, stop := context.WithCancel(w.Ctx)
		w.mirror.OnChange = func(e *feed.Event) {
			if string(e.Key) == values[len(values)-1] {
				stop()
			}
		}
		w.connect(w.at[0])
		for _, value := range values {
			w.Put(sim.Call{Via: w.at[0], Keyspace: notes, Key: value, Value: value})
		}
		<-arrived.Done()
		w.PowerCut(w.at[0])
		w.heal()
		w.disconnect()
	}
	w.connect(w.at[0])
	w.expectNoReset()
}

func (w *watcher) expectNoReset() {
	if w.mirror.Stats().Resets > 0 {
		w.Errorf("the watcher was reset")
	}
}
