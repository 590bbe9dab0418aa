package replay

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"dynamo/internal/testenv"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// partitionRun has three replicas with a log each. Partitions come and go, clients use a random
// replica for each request, and nobody resolves siblings. Each change has a counter of its own.
type partitionRun struct {
	*testCluster
	rand *rand.Rand
	// side is each replica's side of the partition, and logs are the versions that it has stored.
	side [3]int
	logs [3]map[causal.Dot]causal.Version
	// changes is the number of counters. deleted are those that the client of a stored delete had read.
	changes      int
	acknowledged []int
	deleted      map[int]bool
	// lookups counts the dots that have been requested from logs.
	lookups uint64
}

func newPartitionRun(t *testing.T, seed uint64) *partitionRun {
	r := &partitionRun{testCluster: newCluster(t), rand: rand.New(rand.NewPCG(seed, 2)), deleted: map[int]bool{}}
	r.options.DeferWrites = true
	r.options.CheckRoom = func(siblings []causal.Version) error {
		if len(siblings) >= 128 {
			return errors.New("too many siblings")
		}
		return nil
	}
	for node := range r.logs {
		r.logs[node] = map[causal.Dot]causal.Version{}
	}
	return r
}

func (r *partitionRun) partitioned() bool { return r.side != [3]int{} }

// sideLog has the logs that a replica can reach.
type sideLog struct {
	*partitionRun
	node int
}

func (l sideLog) Incomplete() bool { return l.partitioned() }

func (l sideLog) Reachable(a causal.Actor) bool { return l.side[a.Node[0]-1] == l.side[l.node] }

func (l sideLog) RetryWindow() time.Duration { return l.log.RetryWindow() }

func (l sideLog) Versions(dots causal.Dots) (out []causal.Version) {
	l.lookups += dots.Count()
	for d := range dots.All() {
		for node, log := range l.logs {
			if v, ok := log[d]; ok && l.side[node] == l.side[l.node] {
				out = append(out, v)
				break
			}
		}
	}
	return out
}

func (l sideLog) Summaries(dots causal.Dots) (out []causal.Summary) {
	for _, v := range l.Versions(dots) {
		out = append(out, v.Summary())
	}
	return out
}

func (r *partitionRun) replayer(node int) *Replayer {
	return r.replayerWith(node, sideLog{r, node})
}

// record adds the versions of a replica, and those that it has just created, to its log.
func (r *partitionRun) record(node int, minted ...causal.Version) {
	for v := range (causal.Object{Versions: slices.Concat(minted, r.objects[node].Versions), Past: r.objects[node].Past}).All() {
		r.logs[node][v.Dot()] = *v
	}
}

func (r *partitionRun) exchange(to, from int) {
	if r.side[to] == r.side[from] {
		r.join(to, from)
		r.record(to)
	}
}

func (r *partitionRun) exchangeSome(most int) {
	for range r.rand.IntN(most + 1) {
		r.exchange(r.rand.IntN(3), r.rand.IntN(3))
	}
}

func (r *partitionRun) healAll() {
	r.side = [3]int{}
	r.heal()
	for node := range r.logs {
		r.record(node)
	}
}

// queue runs add in a replica's queue, as the coordinator does. Long replays pause at random, and a
// request is stored with the first step that can take it.
func (r *partitionRun) queue(node int, wanted causal.Dots, add func(*Planner) (Planned, error)) (causal.Token, error) {
	for from := range r.objects {
		if _, missing := r.objects[node].Awaited(); !missing.Empty() || !wanted.SeenBy(r.objects[node].Context) {
			r.exchange(node, from)
		}
	}
	options := r.options
	options.Pause = func() bool { return r.rand.IntN(6) == 0 }
	for {
		b := NewPlanner(r.replayer(node), options)
		b.Begin()
		if token, err := r.finish(node, b, add); !errors.Is(err, ErrLong) {
			return token, err
		}
	}
}

func (r *partitionRun) finish(node int, b *Planner, add func(*Planner) (Planned, error)) (causal.Token, error) {
	receipt, err := add(b)
	minted := r.commit(node, b)
	r.record(node, minted...)
	return receipt.Token(r.visible(node), minted), err
}

func (r *partitionRun) send(node int, w Write) (causal.Token, error) {
	put := func(b *Planner) (Planned, error) { return b.Put(w) }
	if NeedsQueue(r.visible(node), w, r.options.MaxSiblings) {
		w.Presearch(r.visible(node), sideLog{r, node})
		return r.queue(node, w.Token.Heads, put)
	}
	return r.finish(node, NewPlanner(r.replayer(node), Options{}), put)
}

func (r *partitionRun) run(node int, op Operation) error {
	op = r.asSent(op)
	_, err := r.queue(node, nil, func(b *Planner) (Planned, error) { return b.Update(op) })
	return err
}

func (r *partitionRun) tryGet(node int) (held, error) {
	m := r.replayer(node)
	s, err := m.Merge()
	if r.partitioned() {
		m = r.replayer(node)
		s, err = m.MergeReachable()
	}
	o := r.visible(node).Without(m.Deferred)
	switch {
	case err != nil:
		return held{}, err
	case s.Value.Deleted || s.Value.HasExpiredAt(r.nowMs()):
		return r.issue(nil, NewToken(causal.TokenNothing, o)), nil
	default:
		return r.issue(s.Value.Bytes, ValueToken(o, &s.Value)), nil
	}
}

func (r *partitionRun) get(node int) held {
	r.t.Helper()
	h, err := r.tryGet(node)
	if i := slices.IndexFunc(h.value, func(n byte) bool { return n > 1 }); err != nil || i >= 0 {
		r.t.Fatalf("replica %d, sides %v, after %d changes: error %v, wrong counter %d", node, r.side, r.changes, err, i)
	}
	return h
}

// mix has the shares of requests, in percent.
type mix struct{ operations, deletes, chained, retries int }

// change makes one change, and may repeat its request. It returns the client's next context.
func (r *partitionRun) change(m mix, last *held) (next *held) {
	counter := r.changes
	r.changes++
	op := incrementOperation(fmt.Sprint("c/", counter), counter)
	send := func(node int) error { return r.run(node, op) }
	var h held
	if n := r.rand.IntN(100); n >= m.operations {
		h = r.get(r.rand.IntN(3))
		if last != nil && r.rand.IntN(100) < m.chained {
			h = *last
		}
		value := increment(h.value, counter)
		if n < m.operations+m.deletes && h.token.Kind != causal.TokenDetached {
			value = nil
		}
		w := r.write(h, value)
		send = func(node int) error {
			t, err := r.send(node, w)
			if err == nil {
				next = new(r.issue(value, t))
			}
			return err
		}
	}
	for first := true; first || r.rand.IntN(100) < m.retries; first = false {
		switch err := send(r.rand.IntN(3)); {
		case err != nil && (h.token.Kind != causal.TokenDetached || !r.partitioned() || !errors.Is(err, fork.ErrMissing)):
			r.t.Fatalf("change %d, sides %v: %v", counter, r.side, err)
		case err != nil:
		case next != nil && next.value == nil:
			for i, n := range h.value {
				r.deleted[i] = r.deleted[i] || n > 0
			}
		default:
			r.acknowledged = append(r.acknowledged, counter)
		}
	}
	return next
}

// verify heals the partition, and checks the merged value and the checkpoint that is built in steps.
func (r *partitionRun) verify() {
	r.t.Helper()
	r.healAll()
	direct := r.get(0).value
	_, err := r.queue(0, nil, func(b *Planner) (Planned, error) {
		if b.isStep {
			return Planned{}, ErrLong
		}
		return Planned{}, nil
	})
	wantError(r.t, err, nil)
	for name, value := range map[string][]byte{"merge": direct, "checkpoint": r.get(0).value} {
		value = slices.Concat(value, make([]byte, r.changes))
		for _, counter := range r.acknowledged {
			if got := value[counter] == 1; got == r.deleted[counter] {
				r.t.Fatalf("%s: change %d counts %d times; deleted: %v", name, counter, value[counter], r.deleted[counter])
			}
		}
	}
}

func TestKeysHeal(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: makes thousands of changes")
	}
	for name, config := range map[string]struct {
		mix
		period, changes int
		dependent       bool
	}{
		"puts":            {mix: mix{retries: 10}, period: 8, changes: 150},
		"chained":         {mix: mix{operations: 10, chained: 70, retries: 10}, period: 60, changes: 300},
		"mixed":           {mix: mix{operations: 30, retries: 30}, period: 40, changes: 300},
		"deletes":         {mix: mix{operations: 30, deletes: 10, retries: 30}, period: 40, changes: 200},
		"failovers":       {mix: mix{operations: 100, retries: 70}, period: 800, changes: 800},
		"dependent":       {mix: mix{operations: 50, retries: 50}, period: 100, changes: 400, dependent: true},
		"one long period": {mix: mix{operations: 60, retries: 60}, period: 600, changes: 600},
	} {
		for seed := range *seeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := newPartitionRun(t, seed)
				r.resolver.MergesDeletes = true
				if config.dependent {
					r.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
						v, err := sumCounters(base, a, b)
						return v.Merged(v.Bytes, "merged"), err
					}
				}
				var last *held
				for i := range config.changes {
					if i%config.period == 0 {
						r.side = [3]int{}
						r.exchangeSome(3)
						if config.period > 100 || r.rand.IntN(4) > 0 {
							r.side[r.rand.IntN(3)] = 1
						}
					}
					last = r.change(config.mix, last)
					r.exchangeSome(4)
				}
				r.verify()
			})
		}
	}
}

func TestCostDoesNotGrowInPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: makes thousands of changes")
	}
	const period = 350
	r := newPartitionRun(t, 1)
	r.side[2] = 1
	var lookups [4]uint64
	for i := range lookups {
		r.lookups = 0
		for range period {
			r.change(mix{operations: 20, retries: 10}, nil)
			r.exchange(0, 1)
			r.exchange(1, 0)
		}
		lookups[i] = r.lookups
		for node, o := range r.objects {
			ranges := 0
			for v := range o.All() {
				ranges = max(ranges, len(v.History.Seen.All()))
			}
			if len(o.Versions) > 2*r.options.MaxSiblings || ranges > 16 {
				t.Fatalf("replica %d has %d siblings, and a history of %d ranges", node, len(o.Versions), ranges)
			}
		}
	}
	if lookups[3] > 2*lookups[0]+period {
		t.Errorf("log lookups for each %d changes: %v", period, lookups)
	}
	r.verify()
}

// A client reads the result of an operation on one side, and writes on the other. The retry of the
// operation must not run on that write, whose side does not have its idempotency key.
func TestRetriedOperationMeetsWriteFromOtherSide(t *testing.T) {
	for retryOn := range 3 {
		r := newPartitionRun(t, 1)
		r.sell(0, 1)
		r.healAll()
		r.side[2] = 1
		op := incrementOperation("till/1", 1)
		wantError(t, r.run(0, op), nil)
		h := r.get(0)
		_, err := r.send(2, r.write(h, increment(h.value, 2)))
		wantError(t, err, nil)
		wantError(t, r.run(retryOn, op), nil)
		r.healAll()
		wantError(t, r.run(2, op), nil)
		r.want(2, 1, 1, 1)
	}
}

// Two clients keep writing with the contexts of their deferred writes, which grow with each of them.
func TestLongChainOfDeferredWrites(t *testing.T) {
	r := newPartitionRun(t, 1)
	r.side[2] = 1
	wantError(t, errors.Join(r.run(0, incrementOperation("a/1", 0)), r.run(2, incrementOperation("b/1", 0))), nil)
	clients := []held{r.get(0), r.get(0)}
	writes := testenv.Size[byte](maxSingleRuns+8, 3*maxSingleRuns)
	for range writes {
		for i, h := range clients {
			value := increment(h.value, 1+i)
			token, err := r.send(2, r.write(h, value))
			wantError(t, err, nil)
			if len(token.Seen.Dots) > maxSingleRuns {
				t.Fatalf("the context has %d ranges", len(token.Seen.Dots))
			}
			clients[i] = r.issue(value, token)
		}
	}
	r.healAll()
	r.want(0, 2, writes, writes)
	_, err := r.send(0, r.write(clients[0], increment(clients[0].value, 1)))
	wantError(t, err, nil)
	r.want(0, 2, writes+1, writes)
}

// One batch merges a write and defers another. The context of the first must stay usable on its side.
func TestContextOmitsWritesDeferredInSameBatch(t *testing.T) {
	r := newPartitionRun(t, 1)
	r.side[2] = 1
	wantError(t, errors.Join(r.run(0, incrementOperation("a/1", 0)), r.run(2, incrementOperation("b/1", 1))), nil)
	near, far := r.get(2), r.get(0)
	wantError(t, r.run(2, incrementOperation("b/2", 2)), nil)
	value := increment(near.value, 3)
	token, err := r.queue(2, nil, func(b *Planner) (Planned, error) {
		receipt, err := b.Put(r.write(near, value))
		_, farErr := b.Put(r.write(far, increment(far.value, 4)))
		return receipt, errors.Join(err, farErr)
	})
	wantError(t, err, nil)
	_, err = r.send(2, r.write(r.issue(value, token), increment(value, 5)))
	wantError(t, err, nil)
	r.healAll()
	r.want(0, 1, 1, 1, 1, 1, 1)
}

// One side renews the key. The other gets writes with its contexts, and nothing until they have expired.
func TestWriteFromRenewingSideSparesExpiredSiblings(t *testing.T) {
	for _, early := range []int{1, 40} {
		r := newPartitionRun(t, 1)
		r.ttl = 1000
		sell := func(from, to int) {
			h, err := r.tryGet(from)
			wantError(t, err, nil)
			w := r.write(h, increment(h.value, 0))
			_, err = r.send(to, w)
			wantError(t, err, nil)
		}
		sell(0, 0)
		r.healAll()
		r.side[2] = 1
		for range early {
			sell(0, 0)
			sell(0, 2)
		}
		for range 3 {
			r.seconds += 600
			sell(0, 0)
		}
		sell(0, 2)
		r.healAll()
		r.want(0, byte(1+2*early+3+1))
	}
}

func TestWritesAreRefusedWithoutDeferral(t *testing.T) {
	r := newPartitionRun(t, 1)
	r.options.DeferWrites = false
	r.side[2] = 1
	wantError(t, r.run(0, incrementOperation("till/1", 1)), nil)
	h := r.get(0)
	_, err := r.send(2, r.write(h, increment(h.value, 2)))
	wantError(t, err, fork.ErrMissing)
	if format := r.objects[2].Format(); format > 3 {
		t.Errorf("the object has format %d", format)
	}
}

// Without the log, the writes of a bundle cannot be replayed. Its value must not pass for exact, and
// must still have them.
func TestBundleWithoutLog(t *testing.T) {
	r := newPartitionRun(t, 1)
	r.side[2] = 1
	wantError(t, r.run(2, incrementOperation("till/1", 0)), nil)
	const writes = 100
	for i := 1; i <= writes; i++ {
		wantError(t, r.run(0, incrementOperation(fmt.Sprint("other/", i), 0)), nil)
		h, err := r.tryGet(0)
		wantError(t, err, nil)
		_, err = r.send(2, r.write(h, increment(h.value, i)))
		wantError(t, err, nil)
	}
	r.healAll()
	for _, log := range r.logs {
		clear(log)
	}
	_, err := r.tryGet(0)
	wantError(t, err, fork.ErrMissing)
	for i := 1; i <= writes; i++ {
		if !slices.ContainsFunc(r.objects[0].Versions, func(v causal.Version) bool { return i < len(v.Bytes) && v.Bytes[i] == 1 }) {
			t.Fatalf("no sibling has change %d", i)
		}
	}
	h := r.issue(nil, NewToken(causal.TokenSiblings, r.objects[0]))
	b := NewPlanner(r.replayer(0), r.options)
	b.Begin()
	if receipt, err := b.Put(r.write(h, []byte{1})); err != nil || receipt.Inexact != InexactResolved {
		t.Fatalf("the resolution is marked %q: %v", receipt.Inexact, err)
	}
	r.commit(0, b)
	r.want(0, 1)
}

// TestEveryMixHeals adds writes without a context and expiry. Their result depends on the order, so
// it only checks that the key has one value after each heal.
func TestEveryMixHeals(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: makes thousands of changes")
	}
	for name, config := range map[string]struct {
		deletes, blind int
		ttl            uint64
	}{
		"deletes": {deletes: 10}, "blind": {blind: 10}, "expiry": {ttl: 12}, "all": {deletes: 5, blind: 5, ttl: 12},
	} {
		for seed := range *seeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := newPartitionRun(t, seed)
				r.resolver.MergesDeletes, r.options.MaxSiblings = seed%2 == 0, 4
				var chained *held
				for round := range 8 {
					r.side[r.rand.IntN(3)] = 1
					for range 1 + r.rand.IntN(30) {
						if config.ttl > 0 {
							r.seconds, r.ttl = r.seconds+r.rand.Uint64N(5), 1+r.rand.Uint64N(2*config.ttl)
						}
						chained = r.anyChange(chained, config.deletes, config.blind)
						r.exchangeSome(4)
					}
					r.healAll()
					if _, err := r.tryGet(0); err != nil {
						t.Fatalf("round %d: %v", round, err)
					}
				}
			})
		}
	}
}

func (r *partitionRun) anyChange(chained *held, deletes, blind int) (next *held) {
	r.changes++
	h, err := r.tryGet(r.rand.IntN(3))
	if err != nil {
		return nil
	}
	if chained != nil && r.rand.IntN(3) == 0 {
		h = *chained
	}
	value := increment(h.value, r.changes%8)
	switch n := r.rand.IntN(100); {
	case n < deletes:
		value = nil
	case n < deletes+blind:
		h = held{}
	}
	w, op, isOperation := r.write(h, value), incrementOperation(fmt.Sprint("c/", r.changes), 0), r.rand.IntN(4) == 0
	for first := true; first || r.rand.IntN(3) == 0; first = false {
		node := r.rand.IntN(3)
		if isOperation {
			_ = r.run(node, op) // refusals are allowed here
		} else if t, err := r.send(node, w); err == nil {
			next = new(r.issue(value, t))
		}
	}
	return next
}
