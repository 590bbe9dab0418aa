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
	clients  []*client
	progress io.Writer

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
	if err := s.store.start(ctx, dir); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to start: %w", err), s.close())
	}
	for i := range b.Clients {
		c, err := s.store.dial(ctx, i)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("failed to connect: %w", err), s.close())
		}
		s.clients = append(s.clients, newClient(i, c))
	}
	return s, nil
}

// close stops the store and removes its data.
func (s *session) close() (err error) {
	for _, c := range s.clients {
		c.close()
	}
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

// use directs dynamo's clients to a keyspace, and creates it if it has rules. Other stores have one
// space for all keys.
func (s *session) use(ctx context.Context, k keyspace) error {
	d, ok := s.store.(*dynamoStore)
	if !ok {
		return nil
	}
	for _, c := range s.clients {
		c.conn.(*dynamoConn).keyspace = k
	}
	if !k.merges() {
		return nil
	}
	if err := d.createKeyspace(ctx, k); err != nil {
		return fmt.Errorf("failed to create the keyspace %s: %w", k.name, err)
	}
	return nil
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
// compactions, but no longer than the limit.
func (s *session) settle(ctx context.Context, f figures) error {
	begin := time.Now()
	before, err := s.store.usage()
	if err != nil || s.Settle == 0 {
		return err
	}
	for ctx.Err() == nil {
		pause(ctx, settleWindow)
		after, err := s.store.usage()
		if err != nil {
			return err
		}
		cores := float64(after.cpu-before.cpu) / float64(settleWindow)
		if cores < idleCores {
			break
		}
		if time.Since(begin) >= s.Settle {
			fmt.Fprintf(s.progress, "WARNING: the servers still use %.2f cores after %s (-settle); measuring anyway\n", cores, s.Settle)
			break
		}
		before = after
	}
	f[settleSeconds] += time.Since(begin).Seconds()
	return nil
}

// sideDuration is the length of the loads that only explain a mode's main figure.
func (s *session) sideDuration() time.Duration { return s.Duration / 4 }

// warmUp lets the store settle, and then runs a load without measuring it.
func (s *session) warmUp(ctx context.Context, f figures, clients []*client, do step) error {
	if err := s.settle(ctx, f); err != nil {
		return err
	}
	return closedLoop(ctx, clients, s.Duration/15, do).wrong
}

// measureSteps measures all clients in a closed loop, after a warm-up.
func (s *session) measureSteps(ctx context.Context, do step) (figures, error) {
	f := figures{}
	if err := s.warmUp(ctx, f, s.clients, do); err != nil {
		return nil, err
	}
	_, err := s.measureLoad(f, func() traffic { return closedLoop(ctx, s.clients, s.Duration, do) })
	return f, err
}

// measureLoad runs a load and records its rate, latencies and costs in f.
func (s *session) measureLoad(f figures, load func() traffic) (traffic, error) {
	before, err := s.store.usage()
	if err != nil {
		return traffic{}, err
	}
	own := ownCPU()
	t := load()
	own = ownCPU() - own
	after, err := s.store.usage()
	if err != nil {
		return t, err
	}
	if err := t.check(); err != nil {
		return t, err
	}
	if t.err != nil {
		fmt.Fprintf(s.progress, "WARNING: %d requests failed, such as: %v\n", t.failed, t.err)
	}
	f[failedRequests] += float64(t.failed)
	f[opsPerSecond] = t.perSecond()
	f.divide(cpuPerOp, micros(after.cpu-before.cpu), float64(t.ops()))
	f.divide(clientCPUPerOp, micros(own), float64(t.ops()))
	f[peakMemory] = float64(after.peakBytes) / (1 << 20)
	f.latencies(t.reads, readP50, readP99, readP999)
	f.latencies(t.writes, writeP50, writeP99, writeP999)
	return t, nil
}

// measureSide measures a short load on a store that is warm.
func (s *session) measureSide(ctx context.Context, do step) (figures, error) {
	f := figures{}
	_, err := s.measureLoad(f, func() traffic { return closedLoop(ctx, s.clients, s.sideDuration(), do) })
	return f, err
}

// putsAlone measures single PUTs of the data set's keys, once for all modes that need the result.
func (s *session) putsAlone(ctx context.Context) (figures, error) {
	if s.puts != nil {
		return s.puts, nil
	}
	puts := s.data.mixed(0, uniform(s.data.keys))
	if err := s.warmUp(ctx, figures{}, s.clients, puts); err != nil {
		return nil, err
	}
	f, err := s.measureSide(ctx, puts)
	if err == nil {
		s.puts = f
	}
	return f, err
}
