package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// session is a running store with connected clients. Several modes use it, one after the other.
type session struct {
	settings
	store    store
	dir      string
	conns    []conn // the client objects, which the clients may share
	clients  []*client
	progress io.Writer
	mode     string // the name of the running mode
	yield    func() // lets the other stores have their turns; see takeTurns
	// othersCPU returns the CPU time that the other running stores have used since their start.
	othersCPU func() time.Duration
	// isCheckpointAwaited reports whether awaitsCheckpoint is set for any running store.
	isCheckpointAwaited func() bool
	awaitsCheckpoint    bool // the running load ends only with a checkpoint of this store

	data   *dataset
	loaded bool    // the store has every key of data
	puts   figures // the result of putsAlone, or nil
}

// openSession starts a store in an empty directory, and connects the clients.
func (b *bench) openSession(ctx context.Context, row contender, data *dataset) (*session, error) {
	dir, err := os.MkdirTemp(b.data, "run-")
	if err != nil {
		return nil, err
	}
	s := &session{settings: b.settings, store: row.open(), dir: dir, progress: b.progress, data: data}
	if d, ok := s.store.(*dynamoStore); ok && d.profiler.store == "" {
		d.profiler = profiler{dir: b.profiles, store: row.name}
	}
	s.othersCPU = func() time.Duration { return b.cpuExcept(s) }
	s.isCheckpointAwaited = b.isCheckpointAwaited
	if err := s.store.start(ctx, dir); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to start: %w", err), s.close())
	}
	if err := s.connect(ctx, row.sharedClients); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to connect: %w", err), s.close())
	}
	b.sessions = append(b.sessions, s)
	return s, nil
}

// close stops the store and removes its data.
func (s *session) close() (err error) {
	closeAll(s.conns)
	s.store.stop()
	// A killed process may still be finishing a write to the directory.
	for range 20 {
		if err = os.RemoveAll(s.dir); err == nil {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// runMode runs one round of a mode, in turns with other stores.
func (s *session) runMode(ctx context.Context, m mode, yield func()) (figures, error) {
	s.mode, s.yield = m.name, yield
	if err := s.use(ctx, keyspace{name: plainKeyspace}); err != nil {
		return nil, err
	}
	return m.run(ctx, s)
}

// use directs dynamo's clients to a keyspace, and creates it if it has rules. Other stores have one
// space for all keys.
func (s *session) use(ctx context.Context, k keyspace) error {
	d, ok := s.store.(*dynamoStore)
	if !ok {
		return nil
	}
	s.selectKeyspace(k)
	if !k.merges() {
		return nil
	}
	if err := d.createKeyspace(ctx, k); err != nil {
		return fmt.Errorf("failed to create the keyspace %s: %w", k.name, err)
	}
	return nil
}

// selectKeyspace directs dynamo's clients to a keyspace that exists.
func (s *session) selectKeyspace(k keyspace) {
	for _, c := range s.conns {
		c.(*dynamoConn).keyspace = k
	}
}

// loadKeys writes every key of the data set, unless an earlier mode has done so.
func (s *session) loadKeys(ctx context.Context) error {
	if s.loaded {
		return nil
	}
	err := s.fill(ctx, s.data.keys, s.data.entry)
	s.loaded = err == nil
	return err
}

// fill writes the entries 0 to keys-1, so that no read misses.
func (s *session) fill(ctx context.Context, keys int, newEntry entrySource) (err error) {
	if isDatabase(s.store) {
		_, err = fillInBatches(ctx, s.clients[:1], keys, newEntry, s.progress)
	} else {
		err = forEach(s.clients, keys, func(c *client, n int) error { return c.put(ctx, newEntry(n, c.rnd)) })
	}
	if err != nil {
		return fmt.Errorf("failed to write the keys: %w", err)
	}
	return nil
}

const (
	// settleWindow is the time over which the servers must be idle. It spans 50 ticks of CPU time.
	settleWindow = 500 * time.Millisecond
	// idleCores is the CPU use below which servers count as idle. Gossip and heartbeats stay below it.
	idleCores = 0.15
)

// settle waits until the servers have finished the background work of earlier writes, such as
// compactions. It returns the time that it has waited.
func (s *session) settle(ctx context.Context) (time.Duration, error) {
	begin := time.Now()
	err := s.waitUntilIdle(ctx, settleWindow)
	return time.Since(begin), err
}

// waitUntilIdle waits until the servers have been idle for a window, but no longer than the limit.
func (s *session) waitUntilIdle(ctx context.Context, window time.Duration) error {
	begin := time.Now()
	before, err := s.store.usage()
	if err != nil || s.Settle == 0 {
		return err
	}
	for ctx.Err() == nil {
		pause(ctx, window)
		after, err := s.store.usage()
		if err != nil {
			return err
		}
		cores := float64(after.cpu-before.cpu) / float64(window)
		if cores < idleCores {
			break
		}
		if time.Since(begin) >= s.Settle {
			fmt.Fprintf(s.progress, "WARNING: the servers still use %.2f cores after %s (-settle); measuring anyway\n", cores, s.Settle)
			break
		}
		before = after
	}
	return nil
}

// sideDuration is the length of the loads that only explain a mode's main figure.
func (s *session) sideDuration() time.Duration { return s.Duration / 4 }

// warmUpDuration is the length of the warm-up of a load on the small data set.
func (s *session) warmUpDuration() time.Duration { return s.Duration / 15 }

// warmUp runs a closed loop without measuring it. It is a turn of its own, so that all stores are ready before the
// first measured turn of any.
func (s *session) warmUp(ctx context.Context, clients []*client, d time.Duration, do step) error {
	if err := closedLoop(ctx, clients, d, do).wrong; err != nil {
		return err
	}
	return s.endTurn(ctx)
}

// measureSteps measures all clients in a closed loop for one round.
func (s *session) measureSteps(ctx context.Context, do step) (figures, error) {
	return s.settleAndMeasure(ctx, s.clients, s.Duration, do)
}

// settleAndMeasure lets the store settle and warms it up. It then measures a closed loop that runs for d.
func (s *session) settleAndMeasure(ctx context.Context, clients []*client, d time.Duration, do step) (figures, error) {
	waited, err := s.settle(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.warmUp(ctx, clients, s.warmUpDuration(), do); err != nil {
		return nil, err
	}
	f, err := s.measureWithCheckpoints(ctx, clients, d, do)
	if err != nil {
		return nil, err
	}
	f[settleSeconds] = waited.Seconds()
	return f, nil
}

// putsAlone measures single PUTs of the data set's keys, once for all modes that need the result.
func (s *session) putsAlone(ctx context.Context) (figures, error) {
	if s.puts != nil {
		return s.puts, nil
	}
	f, err := s.measureSteps(ctx, s.data.mixed(0, uniform(s.data.keys)))
	if err == nil {
		s.puts = f
	}
	return f, err
}
