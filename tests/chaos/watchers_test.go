package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/node/base/jobs"
	"dynamo/tests/testcluster"
)

// watchers keep a mirror of each keyspace in run.watched. In the end, the mirrors must agree with reads.
type watchers []*mirror

// mirror is a copy of a keyspace that is built only from the events of a watch.
type mirror struct {
	run      *run
	keyspace string
	rng      *rand.Rand
	cursor   string
	// snapshotAt is when the mirror last started from nothing.
	snapshotAt time.Time

	mu struct {
		sync.Mutex
		values           map[string]client.Value
		changes, deletes int
	}
}

func newWatchers(r *run) (w watchers) {
	for i, keyspace := range r.watched {
		m := &mirror{run: r, keyspace: keyspace, rng: rand.New(rand.NewPCG(r.seed, uint64(3000+i)))}
		m.mu.values = map[string]client.Value{}
		w = append(w, m)
	}
	return w
}

func (w watchers) work(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, m := range w {
		wg.Go(func() {
			for jobs.Pause(ctx, operationInterval) {
				m.follow(ctx, time.Second+time.Duration(m.rng.Int64N(int64(3*time.Second))))
			}
		})
	}
}

// follow resumes the watch through a random node, for at most the given time.
func (m *mirror) follow(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	via := m.run.c.randomMember(m.rng)
	request := fmt.Sprintf("watch of %s via %s", m.keyspace, via.ID)
	if m.cursor == "" { // a snapshot cannot be resumed
		m.apply(client.Event{Type: client.EventReset})
	}
	for e, err := range via.client.Watch(ctx, m.keyspace, client.WatchOptions{Since: m.cursor, Snapshot: true, Values: true}) {
		switch {
		case err != nil:
			m.run.outcome(request, err)
			return
		case e.Type == client.EventReset && m.cursor != "" && !m.mayHaveExpired(e):
			m.run.violation("%s: the cursor was reset: %s", request, e.Data)
		case len(e.Value.Siblings) > 0:
			m.run.violation("%.3fs %s: %s has siblings: %s %s", m.run.since().Seconds(), request, e.Key, e.Value.ResolverError, e.Value.ResolverMessage)
		}
		m.apply(e)
	}
}

// mayHaveExpired reports whether a reset is due to the short context_lifetime of a storm. A cursor falls
// behind while a member is unreachable, and while the other features are checked.
func (m *mirror) mayHaveExpired(reset client.Event) bool {
	return time.Since(m.snapshotAt) > contextLifetime && bytes.Contains(reset.Data, []byte("context_lifetime"))
}

func (m *mirror) apply(e client.Event) {
	m.cursor = e.Cursor
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case e.Type == client.EventReset:
		clear(m.mu.values)
		m.snapshotAt = time.Now()
	case e.Type != client.EventChange:
	case e.Value.Found:
		m.mu.values[e.Key] = e.Value
		m.mu.changes++
	default:
		delete(m.mu.values, e.Key)
		m.mu.deletes++
	}
}

func (w watchers) check(ctx context.Context) {
	for _, m := range w {
		began := time.Now()
		following, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			for jobs.Pause(following, operationInterval) {
				m.follow(following, testcluster.Timeout)
			}
		})
		err := testcluster.Poll(ctx, testcluster.Timeout, m.compare)
		stop()
		wg.Wait()
		if err != nil {
			m.run.violation("mirror of %s: %v", m.keyspace, err)
		}
		m.run.t.Logf("mirror of %s: %d changes and %d deletes or expiries, %d keys, compared after %.1f s",
			m.keyspace, m.mu.changes, m.mu.deletes, len(m.mu.values), time.Since(began).Seconds())
	}
}

// compare returns an error unless the mirror has exactly the keys and values of a listing.
func (m *mirror) compare(ctx context.Context) error {
	m.mu.Lock()
	values := maps.Clone(m.mu.values)
	m.mu.Unlock()
	if len(values) == 0 {
		return errors.New("it is empty")
	}
	for e, err := range m.run.c.members()[0].client.Scan(ctx, m.keyspace, client.ScanOptions{Values: true}) {
		if err != nil {
			return err
		}
		if got := values[e.Key]; got.ETag != e.Value.ETag || !bytes.Equal(got.Bytes, e.Value.Bytes) {
			return fmt.Errorf("%s is %.200q with ETag %s, but a read shows %.200q with %s", e.Key, got.Bytes, got.ETag, e.Value.Bytes, e.Value.ETag)
		}
		delete(values, e.Key)
	}
	for key, v := range values {
		return fmt.Errorf("%s is %.200q with the deadline %v, but a read shows nothing", key, v.Bytes, v.Expires)
	}
	return nil
}
