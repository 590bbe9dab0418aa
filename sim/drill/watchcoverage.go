package drill

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/sim"
)

// cutZone cuts off one of the three zones of six nodes, and returns a node of it.
func (w *watcher) cutZone() string {
	w.Cut([]string{"n3", "n6"}, []string{"n1", "n2", "n4", "n5"})
	w.Wait(detectionDelay)
	return "n3"
}

// streamEnds follows through a node, runs steps after a second, and reports whether the stream ends within a limit.
func (w *watcher) streamEnds(via string, limit time.Duration, steps func()) bool {
	ctx, cancel := context.WithTimeout(w.Ctx, limit)
	defer cancel()
	var hasEnded bool
	var wg sync.WaitGroup
	readies := w.mirror.Stats().Readies
	wg.Go(func() {
		_ = w.mirror.Follow(ctx, w.Node(via)) // only the time matters
		hasEnded = ctx.Err() == nil
	})
	w.Wait(time.Second)
	if w.mirror.Stats().Readies == readies {
		w.Errorf("%s has not accepted the watch", via)
	}
	steps()
	wg.Wait()
	return hasEnded
}

// cutZoneRefusesWatches has a zone with one primary of each key. It takes writes, but can report none.
func cutZoneRefusesWatches(w *watcher) {
	cursor := w.takeKeyCursor("n3")
	if !w.streamEnds("n3", time.Minute, func() { w.cutZone() }) {
		w.Errorf("the zone has kept its stream")
	}
	w.put("n3", "v", 0)
	for _, r := range []feed.Request{{}, {Keys: []string{w.key}}, {Keys: []string{w.key}, Cursor: cursor}} {
		r.Keyspace = notes
		_, err := w.Node("n3").Feed().Open(w.Ctx, r)
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.QuorumUnmet {
			w.Errorf("a watch of the keys %q got %v, want quorum_unmet", r.Keys, err)
		}
	}
	w.connect("n3")
}

// cutZoneReportsLocalWrites watches a keyspace with local quorums from before a split, and resumes and starts in it.
func cutZoneReportsLocalWrites(w *watcher) {
	_, _, err := w.Node("n1").Keyspaces().PutKeyspace(w.Ctx, notes, schema.KeyspaceChange{N: new(6), LocalR: true, LocalW: true})
	w.Must(err)
	w.heal()
	cursor := w.takeKeyCursor("n3")
	w.connect("n3")
	via := w.cutZone()
	w.put(via, "v", 0)
	w.expectLastShown("v")
	w.expectCaughtUp(w.followByStream("n6", w.key, true, cursor), 5*time.Second, "v")
	for _, r := range []feed.Request{{}, {Keys: []string{w.key}, Snapshot: true}} {
		r.Keyspace = notes
		w.MustDo(w.Node(via).Feed().Open(w.Ctx, r))
	}
}

// unreportedWriteEndsStream stops two primaries of a key. A stream ends for a write of that key, and not without one.
// No other node is better, so it can be resumed, and goes on with the other keys.
func unreportedWriteEndsStream(w *watcher) {
	via := w.at[4]
	w.takeCursor(via)
	w.Stop(w.at[0], w.at[1])
	w.Wait(detectionDelay)
	if w.streamEnds(via, time.Minute, func() {}) {
		w.Errorf("a stream that has reported all writes has ended")
	}
	if !w.streamEnds(via, time.Minute, func() { w.put(via, "v", 0) }) {
		w.Errorf("a stream has stayed silent about a write")
	}

	var other string
	for i := 1; other == ""; i++ {
		at, err := w.Node(via).Requests().Locate(notes, []byte(w.key+string(rune('a'+i))))
		w.Must(err)
		if primaries := at.PreferenceList[:3]; !slices.Contains(primaries, w.at[0]) || !slices.Contains(primaries, w.at[1]) {
			other = w.key + string(rune('a'+i))
		}
	}
	changes := w.mirror.Stats().Changes
	if w.streamEnds(via, 10*time.Second, func() {
		w.Put(sim.Call{Via: via, Keyspace: notes, Key: other, Value: "v", Options: coordinator.Options{PrimariesOnly: true}})
	}) || w.mirror.Stats().Changes == changes {
		w.Errorf("a resumed stream has not gone on with the other keys")
	}
	w.connect(via)
}

// unownedPartitionEndsStream leaves a node without any primary of a key, so that nothing tells it of the key's writes.
func unownedPartitionEndsStream(w *watcher) {
	via := w.at[4]
	w.takeCursor(via)
	w.Stop(w.at[:3]...)
	w.Wait(detectionDelay)
	if !w.streamEnds(via, 20*time.Second, func() { w.put(via, "v", 0) }) {
		w.Errorf("a stream has stayed silent about a write to fallbacks")
	}
	w.connect(via)
}

func (w *watcher) expectLastShown(want string) {
	w.shown.Lock()
	defer w.shown.Unlock()
	if n := len(w.shown.values); n == 0 || w.shown.values[n-1] != want {
		w.Errorf("the events of %s show %q, want %q at the end", w.key, w.shown.values, want)
	}
}
