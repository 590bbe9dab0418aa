package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/sampledata"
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
	documents  [][]byte // if set, they are the values, and there is no pool
}

// newDataset fills a pool with random bytes. Values are random slices of it, because identical values
// would favour the stores that compress.
func newDataset(keys, valueBytes int) *dataset {
	d := &dataset{keys: keys, valueBytes: valueBytes, pool: make([]byte, 4<<20+valueBytes)}
	rnd := rand.NewChaCha8([32]byte{1})
	_, _ = rnd.Read(d.pool) // never fails
	return d
}

// newJSONDataset has values that a store can compress.
func newJSONDataset(keys, valueBytes int) *dataset {
	return &dataset{keys: keys, valueBytes: valueBytes, documents: sampledata.Orders(valueBytes)}
}

func (d *dataset) value(rnd *rand.Rand) []byte {
	if d.documents != nil {
		return d.documents[rnd.IntN(len(d.documents))]
	}
	at := rnd.IntN(len(d.pool) - d.valueBytes)
	return d.pool[at : at+d.valueBytes]
}

// entrySource returns key n with a new value.
type entrySource func(n int, rnd *rand.Rand) entry

func (d *dataset) entry(n int, rnd *rand.Rand) entry {
	return entry{key: fmt.Sprintf("key-%08d", n), value: d.value(rnd)}
}

// client keeps its random source from one load to the next. Otherwise a load would repeat the
// requests of its warm-up, and find their keys in the caches.
type client struct {
	conn
	number int
	rnd    *rand.Rand
}

func newClient(number int, c conn) *client {
	return &client{conn: c, number: number, rnd: rand.New(rand.NewPCG(uint64(number), 7))}
}

// step is one operation of a client; it reports whether it was a read.
type step func(ctx context.Context, c *client) (read bool, err error)

// mixed reads with the given probability, and writes otherwise.
func (d *dataset) mixed(reads float64, draw distribution) step {
	return func(ctx context.Context, c *client) (bool, error) {
		e := d.entry(draw(c.rnd), c.rnd)
		if c.rnd.Float64() < reads {
			return true, c.get(ctx, e.key)
		}
		return false, c.put(ctx, e)
	}
}

// batches returns a step that writes one batch. Its keys are consecutive instead of random, because
// etcd rejects duplicate keys in a transaction.
func (d *dataset) batches() step {
	return func(ctx context.Context, c *client) (bool, error) {
		first := c.rnd.IntN(d.keys - batchKeys + 1)
		batch := make([]entry, batchKeys)
		for i := range batch {
			batch[i] = d.entry(first+i, c.rnd)
		}
		return false, c.putAll(ctx, batch)
	}
}

// forEach has the clients share the calls for 0 to count-1. It returns the first error of one of them.
func forEach(clients []*client, count int, do func(c *client, n int) error) error {
	return runClients(clients, func(c *client, t *traffic) {
		for n := c.number; n < count && t.err == nil; n += len(clients) {
			t.err = do(c, n)
		}
	}).err
}

// fillInBatches writes the entries 0 to keys-1, and returns the number of failed attempts. It prints the first.
func fillInBatches(ctx context.Context, clients []*client, keys int, newEntry entrySource, progress io.Writer) (int, error) {
	var failed atomic.Int64
	batches := (keys + batchKeys - 1) / batchKeys
	err := forEach(clients, batches, func(c *client, n int) error {
		first := n * batchKeys
		batch := make([]entry, min(batchKeys, keys-first))
		for i := range batch {
			batch[i] = newEntry(first+i, c.rnd)
		}
		return retry(ctx, func() error {
			err := c.putAll(ctx, batch)
			if err == nil || ctx.Err() != nil {
				return err // an interruption is not a failure of the store
			}
			if failed.Add(1) == 1 {
				fmt.Fprintf(progress, "WARNING: a batch failed at key %d, and is repeated: %v\n", first, err)
			}
			return err
		})
	})
	return int(failed.Load()), err
}

// retry repeats a failed write with growing pauses, for about 20 s. A store may still be electing leaders, or
// be waiting for a compaction.
func retry(ctx context.Context, write func() error) (err error) {
	for attempt := 1; attempt <= 30; attempt++ {
		if err = write(); err == nil || ctx.Err() != nil {
			break
		}
		pause(ctx, time.Duration(attempt)*5*errorPause)
	}
	return err
}

// traffic holds the latencies and errors of one load.
type traffic struct {
	reads, writes []time.Duration
	failed        int
	err           error // the first error of one of the clients
	wrong         error // the same for errWrong
	elapsed       time.Duration
	clientCPU     time.Duration
}

func (t *traffic) ops() int { return len(t.reads) + len(t.writes) }

func (t *traffic) perSecond() float64 { return float64(t.ops()) / t.elapsed.Seconds() }

// check returns an error if an answer was wrong or no request succeeded, which excludes the round.
func (t *traffic) check() error {
	switch {
	case t.wrong != nil || t.ops() > 0:
		return t.wrong
	case t.err == nil:
		return errors.New("no request was answered in time")
	default:
		return fmt.Errorf("no request succeeded: %w", t.err)
	}
}

func (t *traffic) add(read bool, latency time.Duration, err error) {
	switch {
	case err != nil:
		t.failed++
		t.err = cmp.Or(t.err, err)
		if errors.Is(err, errWrong) {
			t.wrong = cmp.Or(t.wrong, err)
		}
	case read:
		t.reads = append(t.reads, latency)
	default:
		t.writes = append(t.writes, latency)
	}
}

// merge adds the requests and times of other to t.
func (t *traffic) merge(other traffic) {
	t.reads = append(t.reads, other.reads...)
	t.writes = append(t.writes, other.writes...)
	t.failed += other.failed
	t.err = cmp.Or(t.err, other.err)
	t.wrong = cmp.Or(t.wrong, other.wrong)
	t.elapsed += other.elapsed
	t.clientCPU += other.clientCPU
}

// runClients runs the clients concurrently and combines their results.
func runClients(clients []*client, run func(c *client, t *traffic)) traffic {
	parts := make([]traffic, len(clients))
	begin, cpu := time.Now(), ownCPU()
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() { run(c, &parts[i]) })
	}
	wg.Wait()
	sum := traffic{elapsed: time.Since(begin), clientCPU: ownCPU() - cpu}
	for _, p := range parts {
		sum.merge(p)
	}
	return sum
}

// closedLoop runs clients that each wait for a response before sending the next request.
func closedLoop(ctx context.Context, clients []*client, d time.Duration, do step) traffic {
	begin := time.Now()
	return runClients(clients, func(c *client, t *traffic) {
		for time.Since(begin) < d && ctx.Err() == nil {
			sent := time.Now()
			read, err := do(ctx, c)
			t.add(read, time.Since(sent), err)
			if err != nil {
				pause(ctx, errorPause)
			}
		}
	})
}

// openLoop sends requests at a fixed rate. If all clients are busy, a request waits, and its latency
// counts from its scheduled time. This avoids coordinated omission.
func openLoop(ctx context.Context, clients []*client, perSecond float64, d time.Duration, do step) traffic {
	begin := time.Now()
	var next atomic.Int64
	return runClients(clients, func(c *client, t *traffic) {
		for ctx.Err() == nil {
			offset := time.Duration(float64(next.Add(1)-1) / perSecond * float64(time.Second))
			if offset >= d {
				return
			}
			due := begin.Add(offset)
			pause(ctx, time.Until(due))
			if ctx.Err() != nil {
				return
			}
			since := startOf(due, time.Now())
			read, err := do(ctx, c)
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
