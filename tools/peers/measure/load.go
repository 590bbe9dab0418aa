package measure

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// requestTimeout exceeds the stores' own timeouts, so that their errors are reported.
	requestTimeout = 5 * time.Second
	// errorPause keeps a failing client from spinning.
	errorPause = 10 * time.Millisecond
	// timerSlack is how late the load generator may send a request before the delay counts as latency.
	// Some delay is unavoidable, because Go on Linux rounds waits up to a millisecond.
	timerSlack = 2 * time.Millisecond
)

// entry is a key with its value.
type entry struct {
	key   string
	value []byte
}

// dataset has the keys and values of all loads.
type dataset struct {
	keys       int
	valueBytes int
	pool       []byte
}

// newDataset fills a pool with random bytes. Values are random slices of it, because identical values
// would favour the stores that compress.
func newDataset(keys, valueBytes int) *dataset {
	d := &dataset{keys: keys, valueBytes: valueBytes, pool: make([]byte, 4<<20+valueBytes)}
	rnd := rand.NewChaCha8([32]byte{1})
	_, _ = rnd.Read(d.pool) // never fails
	return d
}

func (d *dataset) entry(n int, rnd *rand.Rand) entry {
	at := rnd.IntN(len(d.pool) - d.valueBytes)
	return entry{key: fmt.Sprintf("key-%08d", n), value: d.pool[at : at+d.valueBytes]}
}

// step is one request of a client; it reports whether it was a read.
type step func(ctx context.Context, c conn, rnd *rand.Rand) (read bool, err error)

// mixed reads with the given probability, and writes otherwise.
func (d *dataset) mixed(reads float64) step {
	return func(ctx context.Context, c conn, rnd *rand.Rand) (bool, error) {
		e := d.entry(rnd.IntN(d.keys), rnd)
		if rnd.Float64() < reads {
			return true, c.get(ctx, e.key)
		}
		return false, c.put(ctx, e)
	}
}

// batches returns a step that writes one batch. Its keys are consecutive instead of random, because
// etcd rejects duplicate keys in a transaction.
func (d *dataset) batches() step {
	return func(ctx context.Context, c conn, rnd *rand.Rand) (bool, error) {
		first := rnd.IntN(d.keys - batchKeys + 1)
		batch := make([]entry, batchKeys)
		for i := range batch {
			batch[i] = d.entry(first+i, rnd)
		}
		return false, c.putAll(ctx, batch)
	}
}

// fill writes every key once, so that no read misses.
func (d *dataset) fill(ctx context.Context, conns []conn) error {
	errs := make([]error, len(conns))
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() {
			rnd := newRand(i)
			for n := i; n < d.keys && errs[i] == nil; n += len(conns) {
				e := d.entry(n, rnd)
				errs[i] = retry(ctx, func() error { return c.put(ctx, e) })
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// fillInBatches is like fill, but writes the keys in batches.
func (d *dataset) fillInBatches(ctx context.Context, c conn) error {
	rnd := newRand(0)
	for first := 0; first < d.keys; first += batchKeys {
		batch := make([]entry, min(batchKeys, d.keys-first))
		for i := range batch {
			batch[i] = d.entry(first+i, rnd)
		}
		if err := retry(ctx, func() error { return c.putAll(ctx, batch) }); err != nil {
			return err
		}
	}
	return nil
}

// retry repeats a failed write a few times, because a store may still be electing leaders.
func retry(ctx context.Context, write func() error) (err error) {
	for range 20 {
		if err = write(); err == nil || ctx.Err() != nil {
			break
		}
		pause(ctx, 5*errorPause)
	}
	return err
}

// traffic holds the latencies and errors of one load.
type traffic struct {
	reads, writes []time.Duration
	failed        int
	err           error // the first error of one of the clients
	elapsed       time.Duration
}

func (t *traffic) ops() int { return len(t.reads) + len(t.writes) }

func (t *traffic) perSecond() float64 { return float64(t.ops()) / t.elapsed.Seconds() }

func (t *traffic) add(read bool, latency time.Duration, err error) {
	switch {
	case err != nil:
		t.failed++
		if t.err == nil {
			t.err = err
		}
	case read:
		t.reads = append(t.reads, latency)
	default:
		t.writes = append(t.writes, latency)
	}
}

// runClients runs one client per connection concurrently and combines their results.
func runClients(conns []conn, client func(i int, c conn, t *traffic)) traffic {
	parts := make([]traffic, len(conns))
	begin := time.Now()
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() { client(i, c, &parts[i]) })
	}
	wg.Wait()
	sum := traffic{elapsed: time.Since(begin)}
	for _, p := range parts {
		sum.reads, sum.writes = append(sum.reads, p.reads...), append(sum.writes, p.writes...)
		sum.failed += p.failed
		if sum.err == nil {
			sum.err = p.err
		}
	}
	return sum
}

// closedLoop runs clients that each wait for a response before sending the next request.
func closedLoop(ctx context.Context, conns []conn, d time.Duration, do step) traffic {
	begin := time.Now()
	return runClients(conns, func(i int, c conn, t *traffic) {
		rnd := newRand(i)
		for time.Since(begin) < d && ctx.Err() == nil {
			sent := time.Now()
			read, err := do(ctx, c, rnd)
			t.add(read, time.Since(sent), err)
			if err != nil {
				pause(ctx, errorPause)
			}
		}
	})
}

// openLoop sends requests at a fixed rate. If all clients are busy, a request waits, and its latency
// counts from its scheduled time. This avoids coordinated omission.
func openLoop(ctx context.Context, conns []conn, perSecond float64, d time.Duration, do step) traffic {
	begin := time.Now()
	var next atomic.Int64
	return runClients(conns, func(i int, c conn, t *traffic) {
		rnd := newRand(i)
		for ctx.Err() == nil {
			offset := time.Duration(float64(next.Add(1)-1) / perSecond * float64(time.Second))
			if offset >= d {
				return
			}
			due := begin.Add(offset)
			pause(ctx, time.Until(due))
			since := startOf(due, time.Now())
			read, err := do(ctx, c, rnd)
			t.add(read, time.Since(since), err)
		}
	})
}

// startOf returns the time from which a request's latency is measured.
func startOf(due, sent time.Time) time.Time {
	if sent.Sub(due) <= timerSlack {
		return sent
	}
	return due
}

func newRand(client int) *rand.Rand { return rand.New(rand.NewPCG(uint64(client), 7)) }

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
