package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/sim"
	"dynamo/sim/mirror"
)

func watchDrills() []Drill {
	// Keep cursors valid for the whole drill. An expired cursor makes the watcher reload
	// everything, which would hide a missed change.
	noReset := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
	}
	oneCopy := func(o *sim.Options) {
		noReset(o)
		withSingleCopies(o)
	}
	intercepted := func(o *sim.Options) {
		noReset(o)
		o.Interceptable = true
	}
	filtered := func(name string, steps func(*watcher)) Drill {
		return Drill{name, mirror.Promise, 4, watching(steps), func(o *sim.Options) {
			oneCopy(o)
			o.Interceptable = true
		}}
	}
	return []Drill{
		{"watch-repaired-key", mirror.Promise, 3, watching(repairedKeyIsReported), noReset},
		{"watch-expiry", mirror.Promise, 3, watching(expiryEmitsDelete), noReset},
		{"watch-late-hint", mirror.Promise, 5, watching(lateHintIsReported), noReset},
		{"watch-across-restarts", mirror.Promise, 1, watching(resumeAcrossRestarts), oneCopy},
		{"watch-new-disk", mirror.Promise, 3, watching(newDiskIsReadFromBeginning), oneCopy},
		{"watch-stale-reporter", mirror.Promise, 5, watching(staleReporterIsOutvoted), noReset},
		{"watch-only-reporter", mirror.Promise, 5, watching(reportersCopyIsShown), noReset},
		{"watch-read-after-event", mirror.Promise, 5, watching(readAfterLastEventFindsState), intercepted},
		{"watch-awaits-replica", mirror.Promise, 5, watching(eventAwaitsSecondReplica), intercepted},
		{"watch-snapshot-put-back", mirror.Promise, 3, watching(snapshotsReset(true)), noReset},
		{"watch-live-snapshot-put-back", mirror.Promise, 3, watching(snapshotsReset(false)), noReset},
		{"watch-member-goes-back", mirror.Promise, 3, watching(snapshotResetsOpenStream), oneCopy},
		{"watch-crash-after-event", mirror.Promise, 1, watching(crashAfterEventKeepsCursor), oneCopy},
		{"watch-unreadable-key", mirror.Promise, 5, watching(heartbeatNeverOvertakesEvents), noReset},
		{"watch-write-in-snapshot", mirror.Promise, 3, watching(writeDuringSnapshot), noReset},
		{"watch-node-down", mirror.Promise, 3, watching(nodeDownDoesNotRewind), noReset},
		{"watch-ring-changed", mirror.Promise, 5, watching(ringChangeRewinds), noReset},
		{"watch-owners-leave", mirror.Promise, 6, watching(watchFollowsOwners), noReset},
		{"watch-recreated-keyspace", mirror.Promise, 3, watching(recreatedKeyspaceResets), noReset},
		{"watch-rebuilt-cluster", mirror.Promise, 3, watching(rebuiltClusterResets), noReset},
		{"watch-replaced-disks", mirror.Promise, 3, watching(cursorOutlivesItsDisks), noReset},
		{"watch-reaped-delete", mirror.Promise, 3, watching(reapedDeleteResets), nil},
		{"watch-without-primaries", mirror.Promise, 5, watching(watchWithoutPrimaries), nil},
		{"watch-cut-off", mirror.Promise, 5, watching(cutOffNodeEndsStreams), noReset},
		{"watch-in-cut-zone", mirror.Promise, 6, watching(cutZoneRefusesWatches), noReset},
		{"watch-in-local-zone", mirror.Promise, 6, watching(cutZoneReportsLocalWrites), noReset},
		{"watch-unreported-write", mirror.Promise, 5, watching(unreportedWriteEndsStream), noReset},
		{"watch-unowned-partition", mirror.Promise, 9, watching(unownedPartitionEndsStream), noReset},
		{"watch-during-pause", mirror.Promise, 3, watching(snapshotOutlastsPause), nil},
		{"watch-write-during-subscribe", mirror.Promise, 3, watching(writeDuringSubscribeWakesPoll), oneCopy},
		{"watch-deltas", mirror.Promise, 3, watching(deltasFollowEachConnection), noReset},
		{"watch-without-zone", mirror.Promise, 9, watching(watchWithoutZone), nil},
		{"watch-other-keys", mirror.Promise, 4, watching(otherKeysEndNoPolls), intercepted},
		{"watch-new-prefix", mirror.Promise, 4, watching(newWatcherWidensPolls), noReset},
		{"watch-outdated-prefixes", mirror.Promise, 4, watching(replyOmitsNewWatcher), intercepted},
		{"watch-catches-up", mirror.Promise, 3, watching(resumedWatchCatchesUp), noReset},
		{"watch-catches-up-with-quorum", mirror.Promise, 3, watching(catchingUpNeedsQuorum), intercepted},
		{"watch-catches-up-with-slow-member", mirror.Promise, 3, watching(catchingUpAwaitsSlowMember), intercepted},
		{"watch-catches-up-with-deferred-member", mirror.Promise, 3, watching(catchingUpReadsDeferredMember), intercepted},
		filtered("watch-other-key-after-failure", otherKeyEndsNoPrefixPoll),
		filtered("watch-new-key-after-failure", afterFailedPolls(sendPoll, newWatcherWidensPrefixPoll)),
		filtered("watch-outdated-reply-after-failure", afterFailedPolls(finishPoll, prefixReplyOmitsNewWatcher)),
		filtered("watch-arrivals", arrivalsKeepFilters),
		filtered("watch-many-keys", manyWatchersKeepFilters),
		filtered("watch-slow-addition", slowAdditionLosesNothing),
		filtered("watch-failed-addition", failedAdditionLosesNothing),
		filtered("watch-lost-filter", lostFilterIsSentAgain),
		filtered("watch-departures", departedWatcherEndsNoPolls),
		filtered("watch-overtaken-removal", additionOvertakesRemoval),
		filtered("watch-moved-keys", filtersFollowMoves),
		filtered("watch-unknown-partition", hubMissesMove),
		filtered("watch-come-and-go", watchersComeAndGo),
	}
}

// repairedKeyIsReported loses the disk of a write's coordinator while the watcher is disconnected.
// The other replicas report the write, and the new disk repeats it after repair.
func repairedKeyIsReported(w *watcher) {
	w.takeCursor(w.at[0])
	w.put(w.at[0], "v", coordinator.QuorumAll)
	w.PowerCut(w.at[0])
	w.Wipe(w.at[0])
	w.Wait(detectionDelay)
	w.connect(w.at[2])
	w.expectShown("v")
	w.disconnect()
	w.heal()
	w.connect(w.at[1])
	w.expectShown("v", "v")
}

// deltasFollowEachConnection edits a large value while one watcher stays connected and another one
// reconnects. The node then has a source for the key, which the new connection lacks.
func deltasFollowEachConnection(w *watcher) {
	steady := &watcher{stage: w.stage, mirror: &mirror.Mirror{Keyspace: notes}, disconnect: func() {}}
	steady.connect(w.at[0])
	defer steady.disconnect()
	var text strings.Builder
	for i := range 1000 {
		fmt.Fprint(&text, i, " ")
	}
	// Each edit moves the text, so that its delta fits no earlier version.
	value := text.String()
	edit := func() {
		value = "x" + value
		w.put(w.at[1], value, coordinator.QuorumAll)
	}
	edit()
	w.takeCursor(w.at[0])
	edit()
	w.connect(w.at[0])
	edit()
	edit()
	if got, all := w.mirror.Stats().Deltas, steady.mirror.Stats().Deltas; got != 2 || all != 3 {
		w.Errorf("the watchers got %d and %d deltas, want 2 and 3", got, all)
	}
}

// expiryEmitsDelete checks that a watcher sees an expiry as a delete. A long poll must return as
// soon as the value expires, before any replica has removed it.
func expiryEmitsDelete(w *watcher) {
	w.connect(w.at[1])
	ttl, began := 2100*time.Millisecond, w.opts.Now()
	w.Write(w.at[0], coordinator.WriteRequest{Keyspace: notes, Key: []byte(w.key), Value: causal.Value{Bytes: []byte("v")}, TTL: &ttl})
	req, err := http.NewRequestWithContext(w.Ctx, http.MethodGet, fmt.Sprintf("http://%s/v1/kv/%s/%s?wait=1m", w.at[2], notes, w.key), nil)
	w.Must(err)
	req.Header.Set("If-None-Match", "*")
	resp, err := w.RoundTrip(req)
	w.Must(err)
	if waited := w.opts.Now().Sub(began); resp.StatusCode != http.StatusNotFound || (waited-ttl).Abs() > 50*time.Millisecond {
		w.Errorf("a long poll on a value with a TTL of %v got %d after %v", ttl, resp.StatusCode, waited)
	}
	w.expectShown("v")
	w.Wait(detectionDelay)
}

// lateHintIsReported starts a watch after a write that only fallbacks hold.
func lateHintIsReported(w *watcher) {
	w.Cut(w.at[:3], w.at[3:])
	w.Wait(detectionDelay)
	w.put(w.at[3], "v", 0)
	w.connect(w.at[0])
	w.Wait(detectionDelay)
	w.expectShown()
}

// resumeAcrossRestarts resumes a watch after two crashes of the node. The node must find the missed
// changes in its index, over several pages, and report each of them once.
func resumeAcrossRestarts(w *watcher) {
	w.connect(w.at[0])
	for _, count := range []int{20, 700, 100} {
		reqs := make([]coordinator.WriteRequest, count)
		for i := range reqs {
			reqs[i] = coordinator.WriteRequest{Keyspace: notes, Key: fmt.Append(nil, count, "-", i), Value: causal.Value{Bytes: []byte("v")}}
		}
		if count > 20 {
			w.disconnect()
			w.PowerCut(w.at[0])
			w.heal()
		}
		w.WriteBatch(w.at[0], reqs)
		// Events can be sent before the position covers them. The next heartbeat then has the cursor.
		w.Wait(20 * time.Second)
	}
	w.connect(w.at[0])
	if got := w.mirror.Stats().Changes; got != 820 {
		w.Errorf("820 writes caused %d events", got)
	}
}

// newDiskIsReadFromBeginning wipes a node's disk and sets its clock back, so that new changes are
// numbered below the watcher's position on the old disk. The watcher must still receive them.
func newDiskIsReadFromBeginning(w *watcher) {
	w.takeCursor(w.at[1])
	w.PowerCut(w.at[0])
	w.Wipe(w.at[0])
	w.SetClock(w.at[0], -time.Minute, 0)
	w.heal()
	w.put(w.at[0], "v", 0)
	w.connect(w.at[1])
}

// staleReporterIsOutvoted lets a replica report an old write after the others have reported a new
// one.
func staleReporterIsOutvoted(w *watcher) {
	w.takeCursor(w.at[4])
	w.put(w.at[0], "old", coordinator.QuorumAll)
	w.isolate(w.at[2])
	w.put(w.at[0], "new", 0)
	w.connect(w.at[4])
	w.isolate(w.at[2], w.at[4])
	w.Wait(10 * time.Second) // the watch catches up with that replica only after a long poll has ended
	w.expectShown("new")
}

// reportersCopyIsShown writes to one distant replica, which a quorum read does not wait for. The
// event must still show the write, because that replica has reported it.
func reportersCopyIsShown(w *watcher) {
	w.connect(w.at[4])
	w.slow(w.at[2], w.at[4], 20*time.Millisecond, 20*time.Millisecond, 0)
	w.isolate(w.at[2], w.at[4])
	w.Wait(detectionDelay)
	w.Put(sim.Call{Via: w.at[2], Keyspace: notes, Key: w.key, Value: "v", Options: coordinator.Options{W: 1, PrimariesOnly: true}})
	w.Wait(200 * time.Millisecond)
	w.expectShown("v")
}

// heartbeatNeverOvertakesEvents lets each primary report a write while the key has no read quorum.
// The cursor must not advance past the write before its event can be delivered.
func heartbeatNeverOvertakesEvents(w *watcher) {
	w.connect(w.at[4])
	w.isolate(w.at[4], w.at[3])
	w.put(w.at[0], "v", coordinator.QuorumAll)
	for _, primary := range w.at[:3] {
		w.isolate(w.at[4], w.at[3], primary)
		w.Wait(detectionDelay)
	}
	w.Wait(16 * time.Second)
	w.expectShown()
	w.connect(w.at[0])
}

func writeDuringSnapshot(w *watcher) {
	w.put(w.at[0], "old", coordinator.QuorumAll)
	deleted := make(chan error, 1)
	w.mirror.OnChange = func(e *feed.Event) {
		if w.mirror.Stats().Changes == 1 {
			_, err := w.TryPut(sim.Call{Via: w.at[0], Keyspace: notes, Key: w.key, Token: e.State.NewToken(), Options: coordinator.Options{W: coordinator.QuorumAll}})
			deleted <- err
		}
	}
	w.connect(w.at[1])
	if len(deleted) == 0 || <-deleted != nil {
		w.Errorf("the key was not deleted during the snapshot")
	}
}

// startWithNodeDown takes a snapshot with one key while one of its primaries is down.
func startWithNodeDown(w *watcher) {
	w.put(w.at[0], "v", coordinator.QuorumAll)
	w.Stop(w.at[2])
	w.Wait(detectionDelay)
	w.takeCursor(w.at[0])
	w.heal()
}

func nodeDownDoesNotRewind(w *watcher) {
	startWithNodeDown(w)
	w.connect(w.at[1])
	w.expectShown("v")
	w.put(w.at[2], "new", 0)
	w.expectShown("v", "new")
}

// ringChangeRewinds expects the member that was down to be read from the beginning, because the other
// primaries of its keys may have changed.
func ringChangeRewinds(w *watcher) {
	startWithNodeDown(w)
	w.decommission(w.at[0], w.at[4])
	w.connect(w.at[1])
	w.expectShown("v", "v")
}

func watchFollowsOwners(w *watcher) {
	w.takeCursor(w.at[0])
	w.put(w.at[0], "v", coordinator.QuorumAll)
	w.decommission(w.at[3], w.at[:3]...)
	w.connect(w.at[4])
}

func (w *watcher) decommission(via string, ids ...string) {
	for _, id := range ids {
		w.MustDo(w.Node(via).Membership().Leave(w.Ctx, id, false))
	}
	w.Until(sim.ConvergeTimeout, "the members leave", func() bool { return w.areRemoved(via, ids...) })
	w.exclude(ids...)
	w.Wait(detectionDelay)
}

func recreatedKeyspaceResets(w *watcher) {
	w.put(w.at[0], "v", 0)
	w.takeCursor(w.at[0])
	n := w.Node(w.at[1])
	w.Must(n.DropKeyspace(w.Ctx, notes))
	_, _, err := n.Keyspaces().PutKeyspace(w.Ctx, notes, schema.KeyspaceChange{})
	w.Must(err)
	w.connect(w.at[1])
	w.expectReset()
}

// rebuiltClusterResets loses all disks at once. The cluster file gives the keyspace its old ID, and no tombstone
// tells the watcher that its key is gone.
func rebuiltClusterResets(w *watcher) {
	w.put(w.at[0], "v", 0)
	w.takeCursor(w.at[0])
	w.PowerCut(w.IDs...)
	for _, id := range w.IDs {
		w.Wipe(id)
	}
	w.Start(w.IDs...)
	w.heal()
	w.connect(w.at[1])
	w.expectReset()
}

// cursorOutlivesItsDisks replaces all disks, one after another. The cluster stays the same.
func cursorOutlivesItsDisks(w *watcher) {
	w.put(w.at[0], "v", coordinator.QuorumAll)
	w.takeCursor(w.at[0])
	for _, id := range w.IDs {
		w.PowerCut(id)
		w.Wipe(id)
		w.heal()
	}
	w.connect(w.at[1])
	if w.mirror.Stats().Resets > 0 {
		w.Errorf("the watcher was reset")
	}
}

func reapedDeleteResets(w *watcher) {
	w.put(w.at[0], "v", 0)
	w.connect(w.at[0])
	w.Wait(2 * contextLifetime)
	for range 2 * contextLifetime / time.Second {
		w.connect(w.at[0]) // for less than a heartbeat interval
	}
	if w.mirror.Stats().Resets > 0 {
		w.Errorf("an idle watcher was reset")
	}
	w.disconnect()
	w.token = w.Get(sim.Call{Via: w.at[0], Keyspace: notes, Key: w.key}).Token
	w.put(w.at[0], "", 0)
	w.Until(sim.ConvergeTimeout, "the tombstone is collected", func() bool { return w.Node(w.at[0]).Keys() == 0 })
	w.connect(w.at[1])
	w.expectReset()
}

// watchWithoutPrimaries cuts the serving node off from N members. It must refuse new watches, and
// must not renew the cursor of an open one.
func watchWithoutPrimaries(w *watcher) {
	w.connect(w.at[4])
	w.Cut(w.at[:3], w.at[3:])
	w.Wait(detectionDelay)
	if _, err := w.Node(w.at[4]).Feed().Open(w.Ctx, feed.Request{Keyspace: notes}); err == nil {
		w.Errorf("a watch started while N members were unreachable")
	}
	w.put(w.at[0], "v", 0)
	w.Wait(2 * contextLifetime)
	w.expectReset()
}

// cutOffNodeEndsStreams expects a minority to end its streams, but only once while it has a read quorum.
func cutOffNodeEndsStreams(w *watcher) {
	// endsAfter reports whether a stream ends within 10 s of a fault.
	endsAfter := func(fault func()) bool {
		ctx, cancel := context.WithTimeout(w.Ctx, 11*time.Second)
		defer cancel()
		defer time.AfterFunc(time.Second, fault).Stop()
		_ = w.mirror.Follow(ctx, w.Node(w.at[4])) // only the time matters
		return ctx.Err() == nil
	}
	if endsAfter(func() { w.Cut(w.at[:2], w.at[2:]) }) {
		w.Errorf("a node of the majority has ended its stream")
	}
	if !endsAfter(func() { w.Cut(w.at[:3], w.at[3:]) }) {
		w.Errorf("a node of the minority has kept its stream")
	}
	if endsAfter(func() {}) {
		w.Errorf("a minority with a read quorum has ended a resumed stream")
	}
	if !endsAfter(func() { w.Cut(w.at[:4], w.at[4:]) }) {
		w.Errorf("a node without a read quorum has kept its stream")
	}
	w.connect(w.at[0])
}

// snapshotOutlastsPause opens watches of a key and of a prefix while a majority is paused, and already suspect.
func snapshotOutlastsPause(w *watcher) {
	for _, keys := range [][]string{{w.key}, nil} {
		w.Pause(w.at[1:]...)
		w.Wait(detectionDelay)
		resume := time.AfterFunc(500*time.Millisecond, func() { w.Resume(w.at[1:]...) })
		_, err := w.Node(w.at[0]).Feed().Open(w.Ctx, feed.Request{Keyspace: notes, Keys: keys, Snapshot: true})
		if err != nil {
			w.Errorf("a watch of the keys %q has not waited for the paused nodes: %v", keys, err)
		}
		if resume.Stop() {
			w.Resume(w.at[1:]...)
		}
		w.Wait(detectionDelay)
	}
}

// writeDuringSubscribeWakesPoll writes after a long poll's read, but before the first poll reaches
// the key's only replica.
func writeDuringSubscribeWakesPoll(w *watcher) {
	w.slow(w.at[0], w.at[1], 100*time.Millisecond, 100*time.Millisecond, 0)
	began, written := w.opts.Now(), false
	var writeErr error
	w.Must(w.Node(w.at[1]).Feed().Await(w.Ctx, notes, []byte(w.key), func() (bool, time.Duration) {
		if !written {
			_, writeErr = w.TryPut(sim.Call{Via: w.at[0], Keyspace: notes, Key: w.key, Value: "v"})
			written = true
		}
		// Keep waiting until the slow replica can have replied. Calls before that are triggered by
		// the replies of other members.
		return w.opts.Now().Sub(began) >= 200*time.Millisecond, detectionDelay
	}))
	w.Must(writeErr)
	if w.opts.Now().Sub(began) >= detectionDelay {
		w.Errorf("the long poll was not woken")
	}
	w.connect(w.at[1])
}
