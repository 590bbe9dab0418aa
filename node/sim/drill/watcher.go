package drill

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/internal/feed"
	"dynamo/node/jobs"
	"dynamo/node/sim"
	"dynamo/node/sim/mirror"
)

// watcher runs the steps of a drill that mirrors the keyspace notes. It keeps the first error.
type watcher struct {
	*stage
	ctx    context.Context
	mirror *mirror.Mirror
	// at is the preference list of key, and token the context of its last write.
	key, token string
	at         []string
	disconnect func()
	err        error
	// shown has the values in the events of key.
	shown struct {
		sync.Mutex
		values []string
	}
}

// watching returns a drill that runs steps, and then expects the mirror to agree with reads.
func watching(steps func(*watcher)) func(*stage, context.Context) error {
	return func(s *stage, ctx context.Context) (err error) {
		w := &watcher{stage: s, ctx: ctx, disconnect: func() {}}
		if w.key, w.at, err = s.pickKey(notes, 0); err != nil {
			return err
		}
		w.mirror = &mirror.Mirror{Keyspace: notes, OnChange: w.record}
		defer func() { w.disconnect() }()
		w.heal()
		steps(w)
		w.heal()
		differences, err := w.mirror.Compare(ctx, s.c.Node(s.ids[0]))
		if len(differences) > 0 {
			s.violatef("%d keys differ: %s", len(differences), differences[0])
		}
		return cmp.Or(w.err, err)
	}
}

func (w *watcher) check(err error) { w.err = cmp.Or(w.err, err) }

func (w *watcher) pause(d time.Duration) { w.check(w.wait(w.ctx, d)) }

func (w *watcher) heal() {
	w.check(w.converge(w.ctx))
	w.pause(2 * detectionDelay)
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
		w.violatef("the events of %s show %q, want %q", w.key, w.shown.values, want)
	}
}

func (w *watcher) expectReset() {
	if w.mirror.Stats().Resets == 0 {
		w.violatef("the watcher got no reset")
	}
}

// connect watches through a node until disconnect, and reconnects when a stream ends.
func (w *watcher) connect(via string) {
	w.disconnect()
	ctx, cancel := context.WithCancel(w.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for jobs.Pause(ctx, 100*time.Millisecond) {
			_ = w.mirror.Follow(ctx, w.c.Node(via)) // the mirror's contents show any failure
		}
	})
	w.disconnect = func() {
		cancel()
		wg.Wait()
	}
	w.pause(time.Second)
}

// takeCursor gives the mirror a snapshot and a cursor, and leaves it disconnected.
func (w *watcher) takeCursor(via string) {
	w.connect(via)
	w.disconnect()
	if w.mirror.Stats().Readies == 0 {
		w.violatef("the watch via %s did not start", via)
	}
}

// put replaces the value of the key, or deletes it if value is empty.
func (w *watcher) put(via, value string, quorum coordinator.Quorum) {
	token, err := w.write(w.ctx, call{via: via, keyspace: notes, key: w.key, value: value, token: w.token, Options: coordinator.Options{W: quorum}})
	w.token = token
	w.check(err)
	w.pause(time.Second)
}

// isolate replaces the current partition by one in which a node reaches only the given ones.
func (w *watcher) isolate(id string, except ...string) {
	var links []sim.Link
	for _, other := range w.ids {
		if other != id && !slices.Contains(except, other) {
			links = append(links, sim.Link{From: id, To: other}, sim.Link{From: other, To: id})
		}
	}
	w.c.Heal()
	w.c.CutLinks(links...)
	w.pause(detectionDelay)
}
