package linear

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dynamo/node/base/jobs"
)

const (
	// maxClients leaves room below maxWrites for the tasks that are in progress when a key is full.
	maxClients = 8
	// fullAt is the number of writes from which no task starts on a key. A task makes up to three,
	// and Finish two.
	fullAt = maxWrites - 3*maxClients - 2
	// maxUndecided is the number of undecided writes from which no task starts on a key. Each of them
	// may double the work of the check.
	maxUndecided = 4
)

// task is a use of conditional writes in a keyspace. All clients compete for its current key.
type task struct {
	keyspace, kind string
	// writes is the number of writes after which clients move on to a new key.
	writes int
}

// client is one application. It has its own random source.
type client struct {
	*Workload
	rng *rand.Rand
}

// Run runs the clients until ctx is cancelled.
func (w *Workload) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for id := range min(w.opts.Clients, maxClients) {
		c := client{w, rand.New(rand.NewPCG(w.opts.Seed, 0x6c690000+uint64(id)))}
		wg.Go(func() {
			for c.think(ctx) {
				c.work(ctx)
			}
		})
	}
	wg.Wait()
}

// think waits for up to Options.Think and reports whether the client should go on. Half of the pauses
// end at a multiple of a quarter of that, so that clients race even if they are mostly idle.
func (c client) think(ctx context.Context) bool {
	pause := time.Duration(1 + c.rng.Int64N(int64(c.opts.Think)))
	tick := c.opts.Think / 4
	if c.oneIn(2) {
		pause += tick - (c.opts.Elapsed()+pause)%tick
	}
	return jobs.Pause(ctx, pause)
}

func (c client) oneIn(n int) bool { return c.rng.IntN(n) == 0 }

func (c client) host() string {
	hosts := c.opts.Hosts()
	return hosts[c.rng.IntN(len(hosts))]
}

func (c client) work(ctx context.Context) {
	keyspace := c.opts.Keyspaces[c.rng.IntN(len(c.opts.Keyspaces))]
	switch n := c.rng.IntN(8); {
	case n == 0:
		c.write(ctx, c.key(task{keyspace, "name", 3}).Put(Version{}))
	case n < 4:
		c.increment(ctx, c.key(task{keyspace, "counter", 20}))
	case n < 6 || c.opts.WrongClocks:
		c.lock(ctx, c.key(task{keyspace, "lock", 16}))
	default:
		c.lease(ctx, c.key(task{keyspace, "lease", 16}))
	}
}

// key returns the current key of a task. Sometimes it returns an earlier one instead, which may have
// been moved or collected since.
func (c client) key(t task) *Key {
	c.mu.Lock()
	defer c.mu.Unlock()
	keys := c.mu.byTask[t]
	if len(keys) > 0 {
		k, limit := keys[len(keys)-1], t.writes
		if c.oneIn(8) {
			k, limit = keys[c.rng.IntN(len(keys))], fullAt
		}
		if writes, undecided := k.load(); writes < limit && undecided < maxUndecided {
			return k
		}
	}
	k := c.newKeyLocked(t.keyspace, fmt.Sprint(t.kind, "-", len(keys)))
	c.mu.byTask[t] = append(keys, k)
	return k
}

// increment is a compare-and-set. Some writes name no state instead, so that only the idempotency key
// keeps their retries from counting twice.
func (c client) increment(ctx context.Context, k *Key) {
	if c.oneIn(5) {
		if k.Keyspace == Exact {
			c.write(ctx, k.Add())
		} else {
			c.write(ctx, k.Overwrite())
		}
		return
	}
	v, ok := c.read(ctx, k)
	if !ok {
		return
	}
	if v = c.write(ctx, k.Put(v)); v.Exists() && c.oneIn(3) {
		c.write(ctx, k.Put(v))
	}
}

// lock takes and releases a lock. A client that fails sometimes breaks the lock, because its holder
// may never have learned that it won.
func (c client) lock(ctx context.Context, k *Key) {
	v := c.write(ctx, k.Put(Version{}))
	if v.Exists() && c.oneIn(2) {
		c.think(ctx)
	} else if !v.Exists() && c.oneIn(2) {
		v, _ = c.read(ctx, k)
	}
	if v.Exists() {
		c.write(ctx, k.Delete(v))
	}
}

// lease takes a lease, and then renews it, releases it or lets it expire.
func (c client) lease(ctx context.Context, k *Key) {
	v := c.write(ctx, k.Put(Version{}).WithTTL())
	if v.Exists() && c.oneIn(2) && jobs.Pause(ctx, time.Duration(c.rng.Int64N(int64(LeaseTTL*5/4)))) {
		v = c.write(ctx, k.Put(v).WithTTL())
	}
	if v.Exists() && c.oneIn(2) {
		c.write(ctx, k.Delete(v))
	}
}

// read returns a version, with or without its context.
func (c client) read(ctx context.Context, k *Key) (Version, bool) {
	c.active <- struct{}{}
	defer func() { <-c.active }()
	v, ok := k.Read(ctx, c.host())
	if c.opts.WrongClocks || c.oneIn(2) {
		v.context = ""
	}
	return v, ok
}

// write sends a write and returns the new version, if any. Most writes are repeated until they are
// decided. Some are repeated after that as well, as if the answer was lost, or go to two nodes at once.
func (c client) write(ctx context.Context, w *Write) (v Version) {
	began, retries := c.opts.Elapsed(), !c.opts.WrongClocks && !c.oneIn(4)
	send := func(host string) (Outcome, Version) {
		c.active <- struct{}{}
		defer func() { <-c.active }()
		if c.opts.Elapsed()-began > c.opts.RetryFor {
			return Failed, Version{}
		}
		return w.Send(ctx, host)
	}
	if !retries {
		if c.oneIn(2) {
			w.WithoutIdempotencyKey()
		}
		_, v = send(c.host())
		return v
	}
	var twin sync.WaitGroup
	defer twin.Wait()
	twinHost := c.host()
	if c.oneIn(10) {
		twin.Go(func() { send(twinHost) })
	}
	for {
		outcome, v := send(c.host())
		if (outcome.Decided() && !c.oneIn(8)) || c.opts.Elapsed()-began > c.opts.RetryFor || !c.think(ctx) {
			return v
		}
	}
}
