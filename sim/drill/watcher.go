package drill

import (
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/feed"
	"dynamo/sim"
	"dynamo/sim/mirror"
)

// watcher runs the steps of a drill that mirrors the keyspace notes.
type watcher struct {
	*stage
	mirror *mirror.Mirror
	// at is the preference list of key, and token the context of its last write.
	key, token string
	at         []string
	disconnect func()
	// followers are stopped when the drill ends.
	followers []*follower
	// shown has the values in the events of key.
	shown struct {
		sync.Mutex
		values []string
	}
}

// watching returns a drill that runs steps, and then expects the mirror to agree with reads.
func watching(steps func(*watcher)) func(*stage) {
	return func(s *stage) {
		w := &watcher{stage: s, disconnect: func() {}}
		w.key, w.at = s.pickKey(notes, 0)
		w.mirror = &mirror.Mirror{Keyspace: notes, OnChange: w.record}
		defer func() {
			w.disconnect()
			for _, f := range w.followers {
				f.stop()
			}
		}()
		w.heal()
		steps(w)
		w.heal()
		differences, err := w.mirror.Compare(s.Ctx, s.Node(s.IDs[0]))
		if len(differences) > 0 {
			s.Errorf("%d keys differ: %s", len(differences), differences[0])
		}
		s.Must(err)
	}
}

func (w *watcher) heal() {
	w.Converge()
	w.Wait(2 * detectionDelay)
}

func (w *watcher) record(e *feed.Event) {
	w.shown.Lock()
	defer w.shown.Unlock()
	if string(e.Key) == w.key && e.State.Found() {
		w.shown.values = append(w.shown.values, string(e.State.Newest().Bytes))
	}
}

func (w *watcher) expectShown(want ...string) {
	w.shown.Lock()
	defer w.shown.Unlock()
	if !slices.Equal(w.shown.values, want) {
		w.Errorf("the events of %s show %q, want %q", w.key, w.shown.values, want)
	}
}

func (w *watcher) expectReset() {
	if w.mirror.Stats().Resets == 0 {
		w.Errorf("the watcher got no reset")
	}
}

// connect watches through a node until disconnect, and reconnects when a stream ends.
func (w *watcher) connect(via string) {
	w.disconnect()
	ctx, cancel := context.WithCancel(w.Ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for jobs.Pause(ctx, 100*time.Millisecond) {
			_ = w.mirror.Follow(ctx, w.Node(via)) // the mirror's contents show any failure
		}
	})
	w.disconnect = func() {
		cancel()
		wg.Wait()
	}
	w.Wait(time.Second)
}

// takeCursor gives the mirror a snapshot and a cursor, and leaves it disconnected.
func (w *watcher) takeCursor(via string) {
	w.connect(via)
	w.disconnect()
	if w.mirror.Stats().Readies == 0 {
		w.Errorf("the watch via %s did not start", via)
	}
}

// put replaces the value of the key, or deletes it if value is empty.
func (w *watcher) put(via, value string, quorum coordinator.Quorum) {
	w.token = w.Put(sim.Call{Via: via, Keyspace: notes, Key: w.key, Value: value, Token: w.token, Options: coordinator.Options{W: quorum}})
	w.Wait(time.Second)
}

// isolate replaces the current partition by one in which a node reaches only the given ones.
func (w *watcher) isolate(id string, except ...string) {
	var links []sim.Link
	for _, other := range w.IDs {
		if other != id && !slices.Contains(except, other) {
			links = append(links, sim.Link{From: id, To: other}, sim.Link{From: other, To: id})
		}
	}
	w.Heal()
	w.CutLinks(links...)
	w.Wait(detectionDelay)
}
