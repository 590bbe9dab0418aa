package replay

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// latestWins keeps one field in each byte of its value. Of two changes of a field, the newer one wins.
func latestWins(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	if cmp.Or(cmp.Compare(a.TimeMs, b.TimeMs), bytes.Compare(a.Bytes, b.Bytes)) > 0 {
		a, b = b, a
	}
	var before []byte
	if base.Value != nil {
		before = base.Value.Bytes
	}
	return causal.Value{Bytes: withChange(a.Bytes, before, b.Bytes), TimeMs: b.TimeMs}, nil
}

const fieldCount = 4

// withChange returns value with the fields that differ between before and after.
func withChange(value, before, after []byte) []byte {
	padded := func(b []byte) []byte { return append(slices.Clone(b), make([]byte, fieldCount-len(b))...) }
	value, before, after = padded(value), padded(before), padded(after)
	for i := range value {
		if after[i] != before[i] {
			value[i] = after[i]
		}
	}
	return value
}

// fieldCluster returns a cluster whose replicas all have a value with zero fields.
func fieldCluster(t *testing.T) *testCluster {
	c := newMergingCluster(t)
	c.resolver.Merge = latestWins
	c.options.DeferWrites = true
	c.put(0, c.read(0), make([]byte, fieldCount)...)
	c.heal()
	return c
}

func withField(value []byte, field int, to byte) []byte {
	value = slices.Clone(value)
	value[field] = to
	return value
}

func (c *testCluster) set(node, field int, to byte) {
	c.t.Helper()
	h := c.read(node)
	c.put(node, h, withField(h.value, field, to)...)
}

// setByOperation runs an operation as the queue does, and reports whether it was part of the merge's last step.
func (c *testCluster) setByOperation(node, field int, to byte) (finished bool) {
	c.t.Helper()
	c.clock++
	p := NewPlanner(c.replayer(node), c.options)
	finished = p.Begin()
	_, err := p.Update(c.asSent(Operation{
		Key: causal.ParseOperationKey(fmt.Sprint("op", c.clock)), TimeMs: c.clock,
		Apply: func(v causal.Value) (causal.Value, error) {
			return causal.Value{Bytes: withField(v.Bytes, field, to)}, nil
		},
	}))
	assert.OK(c.t, err)
	c.commit(node, p)
	return finished
}

func TestLaterChangeWins(t *testing.T) {
	for name, other := range map[string]int{"one replica": 0, "two replicas": 1} {
		for format, status := range map[causal.WriteFlags]byte{currentFormat: 2, 0: 1} {
			t.Run(fmt.Sprint(name, "/", format), func(t *testing.T) {
				c := fieldCluster(t)
				c.format = format // without the flag, a value stays as it was shown before
				till := c.read(other)
				c.set(0, 0, 1)
				clerk := c.read(0)
				c.put(other, till, 2, 0, 0, 0)
				c.put(0, clerk, 1, 9, 0, 0)
				c.heal()
				c.want(0, status, 9, 0, 0)
			})
		}
	}
}

// A put sets field 0 to 1 on replica 0. Another client sets it to 2, and then the put is repeated.
func TestWhichAttemptCounts(t *testing.T) {
	const first, retry = 2, 1 // field 0 if that attempt counts
	for name, test := range map[string]struct {
		// beforeAttempt and afterAttempt write on the side of the first attempt, and afterRetry on the other.
		beforeAttempt, afterAttempt, afterRetry bool
		want                                    byte
	}{
		"one side has only the first attempt": {want: retry},
		"a write has seen the retry":          {afterRetry: true, want: retry},
		"it has a write of its own":           {beforeAttempt: true, want: first},
		"only the retry was seen":             {beforeAttempt: true, afterRetry: true, want: retry},
		"both attempts were seen":             {afterAttempt: true, afterRetry: true, want: first},
	} {
		for _, maxSiblings := range []int{16, 1} {
			t.Run(fmt.Sprint(name, "/", maxSiblings), func(t *testing.T) {
				c := fieldCluster(t)
				c.options.MaxSiblings = maxSiblings
				want := test.want
				if !test.afterAttempt && maxSiblings > 1 {
					want = retry // without a checkpoint, the attempt is a side by itself
				}
				w := c.write(c.read(0), []byte{1, 0, 0, 0})
				send := func(node int, writesFurther bool) {
					w.Value.TimeMs = c.tick()
					c.mustSend(node, w)
					if writesFurther {
						c.set(node, 1+node, 9)
					}
				}
				if test.beforeAttempt {
					c.set(0, 3, 9)
				}
				send(0, test.afterAttempt)
				c.set(1, 0, 2)
				send(1, test.afterRetry)
				c.heal()
				wantEqual(t, c.read(0).value[0], want)
			})
		}
	}
}

// The queue applies its writes as they arrive, so their times must say the same.
// latestSurvivesDelete is like latestWins, but a delete removes only the fields that have not changed since its base.
func latestSurvivesDelete(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	if a.Deleted {
		a, b = b, a
	}
	if !b.Deleted {
		return latestWins(base, a, b)
	}
	return causal.Value{Bytes: withChange(nil, base.Value.Bytes, a.Bytes), TimeMs: max(a.TimeMs, b.TimeMs)}, nil
}

// The delete has seen only one attempt of the replacement, so the two changes are applied again, to no value.
func TestChangesSurviveALaterDelete(t *testing.T) {
	c := fieldCluster(t)
	c.resolver.Merge, c.resolver.MergesDeletes = latestSurvivesDelete, true
	c.set(0, 0, 3)
	c.heal()
	replacement := c.replacement(c.read(0), 6, 0, 0, 0)
	c.mustSend(0, replacement)
	c.mustSend(1, replacement)
	c.set(2, 1, 1)
	c.set(2, 0, 7)
	c.put(1, c.read(1))
	c.heal()
	c.want(0, 7, 1, 0, 0)
}

func TestQueueKeepsItsOrder(t *testing.T) {
	c := fieldCluster(t)
	c.options.MaxSiblings = 1
	first, second := c.read(0), c.read(0)
	early := c.read(1)
	c.put(1, early, 0, 0, 0, 7)
	delayed := c.write(second, []byte{2, 0, 0, 0})
	c.put(0, first, 1, 0, 0, 0)
	c.mustSend(0, delayed)
	c.want(0, 2, 0, 0, 0)
	c.heal()
	c.want(0, 2, 0, 0, 7)
}

func TestWriteFollowsWhatItHasSeen(t *testing.T) {
	c := fieldCluster(t)
	c.set(1, 1, 9)
	c.clock += 1000
	c.set(0, 0, 1)
	c.clock -= 500 // the next coordinator's clock is behind
	c.actors[0].Incarnation++
	c.set(0, 0, 2)
	c.heal()
	c.want(0, 2, 9, 0, 0)
}

func TestForkWithoutItsVersionsIsMarked(t *testing.T) {
	c := fieldCluster(t)
	for i := range 50 {
		c.set(0, 0, byte(i))
		c.set(1, 1, byte(i))
	}
	c.heal()
	wantEqual(t, c.read(0).inexact, "")
	// The log still has all summaries, but one version is an expiry marker.
	dot := causal.Dot{Actor: c.actors[1], Counter: 3}
	v := c.log.versions[dot]
	v.Value, v.Expired = v.Tombstone(), true
	c.log.versions[dot] = v
	c.want(0, 49, 49, 0, 0)
	wantEqual(t, c.read(0).inexact, InexactUnordered)
}

// splitWithFields lets two replicas write in turn. Field 0 is last set by the smaller side, long before the end.
func splitWithFields(t *testing.T, rounds int) *testCluster {
	c := fieldCluster(t)
	for i := range rounds {
		if i == rounds/2 {
			c.setByOperation(0, 0, 1)
			c.setByOperation(1, 0, 2)
		}
		c.setByOperation(1, 1, byte(1+i%2))
		c.setByOperation(0, 2, byte(1+i%2))
		c.setByOperation(0, 2, 3)
	}
	return c
}

func TestLongForkIsMergedInSteps(t *testing.T) {
	c := splitWithFields(t, 2*causal.MaxMerges)
	side := c.objects[1]
	c.heal()
	calls, versions := 0, 0
	c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		calls++
		return latestWins(base, a, b)
	}
	c.options.Pause = func() bool { versions++; return versions%100 == 0 }
	steps := 1
	for ; !c.setByOperation(0, 3, byte(steps)); steps++ {
		if got := c.objects[0].Versions; len(got) != 3 {
			t.Fatalf("step %d has left %d siblings, want both sides and the prefix", steps, len(got))
		}
	}
	if writes := 6*causal.MaxMerges + 2 + steps; steps < 10 || calls > writes {
		t.Errorf("%d steps have called the resolver %d times for %d writes", steps, calls, writes)
	}
	c.want(0, 2, 2, 3, byte(steps))
	wantEqual(t, len(c.objects[0].Versions), 1)

	// A write that has missed the whole merge does not make it begin again.
	c.options.Pause = nil
	c.store(1, side)
	c.setByOperation(1, 3, 77)
	c.setByOperation(0, 1, 78)
	c.heal()
	calls = 0
	c.want(0, 2, 78, 3, 77)
	if calls > 200 {
		t.Errorf("one late write has called the resolver %d times", calls)
	}
}

// A client writes through two coordinators whose clocks differ, so the times of its writes go back and forth.
func TestStepsAdvanceDespiteClockSkew(t *testing.T) {
	c := fieldCluster(t)
	for i := range 100 {
		c.set(2, 2, byte(1+i))
		c.clock += 50
		c.set(0, 0, byte(1+i))
		c.join(1, 0)
		c.clock -= 45
		c.set(1, 1, byte(1+i))
		c.join(0, 1)
	}
	c.heal()
	c.clock += 100
	for steps := 1; ; steps++ {
		versions := 0
		c.options.Pause = func() bool { versions++; return versions >= 30 }
		if c.setByOperation(0, 3, 1) {
			break
		}
		if steps == 30 {
			t.Fatal("30 steps of 30 versions have not merged 300 writes")
		}
	}
	c.want(0, 100, 100, 100, 1)
}

// With several queues, no checkpoint has all earlier writes. The merges must not grow with the age of the key.
func TestOverlappingQueuesHaveBoundedMerges(t *testing.T) {
	c := fieldCluster(t)
	calls := 0
	c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		calls++
		return latestWins(base, a, b)
	}
	sent := c.objects
	for round := range 200 {
		calls = 0
		for node := range c.objects {
			c.setByOperation(node, node, byte(1+round))
		}
		// Each replica gets what the others had one round earlier.
		arriving := sent
		sent = c.objects
		for node := range c.objects {
			for _, o := range arriving {
				c.store(node, c.objects[node].JoinTraced(o))
			}
		}
		if calls > 10*fork.MinDotsForPrefix {
			t.Fatalf("round %d has called the resolver %d times", round, calls)
		}
	}
	c.heal()
	c.want(0, 200, 200, 200, 0)
}

// TestRandomOrder compares every read with one machine that applies the same writes in the order of their times. A
// repeated write may count at any of its attempts; TestWhichAttemptCounts has the rule.
func TestRandomOrder(t *testing.T) {
	first := testenv.FirstSeed(t)
	for name, config := range map[string]struct{ joins, pauseEvery int }{
		"close": {joins: 30}, "apart": {joins: 2}, "in steps": {joins: 3, pauseEvery: 5},
	} {
		for seed := first; seed < first+*seeds; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := orderRun{testCluster: fieldCluster(t), rand: rand.New(rand.NewPCG(seed, 3)), changes: map[causal.WriteID][2][]byte{}}
				if config.pauseEvery > 0 {
					versions := 0
					r.options.Pause = func() bool { versions++; return versions%config.pauseEvery == 0 }
				}
				for range 300 {
					r.step(config.joins)
				}
				r.heal()
				r.checkedRead(0)
			})
		}
	}
}

type orderRun struct {
	*testCluster
	rand    *rand.Rand
	pending []Write
	// changes has the value that the client of each write has held, and the one that it has written.
	changes map[causal.WriteID][2][]byte
}

func (r *orderRun) step(joins int) {
	switch node, n := r.rand.IntN(3), r.rand.IntN(75+joins); {
	case n < 30:
		r.prepare(r.checkedRead(node))
	case n < 70 && len(r.pending) > 0:
		i := r.rand.IntN(len(r.pending))
		w := r.pending[i]
		if r.rand.IntN(4) > 0 {
			r.pending = slices.Delete(r.pending, i, i+1)
		}
		r.clock++
		w.Value.TimeMs = r.clock
		next, _, err := r.send(node, w)
		needsHeads := w.Token.Kind == causal.TokenDetached || w.Token.Operations
		if err != nil && needsHeads && !w.Token.Heads.SeenBy(r.objects[node].Context) {
			return // a queue would have fetched them
		}
		assert.OK(r.t, err)
		if r.rand.IntN(4) == 0 {
			next.token.IsFromPut = false // TestRunOfSaves has the puts that count as one
			r.prepare(next)
		}
	case n < 75:
		r.checkpoint(node)
	default:
		r.join(node, r.rand.IntN(3))
	}
}

func (r *orderRun) prepare(h held) {
	w := r.write(h, withField(h.value, r.rand.IntN(fieldCount), byte(r.rand.IntN(4))))
	r.changes[w.ID] = [2][]byte{h.value, w.Value.Bytes}
	r.pending = append(r.pending, w)
}

func (r *orderRun) checkedRead(node int) held {
	firstMs, lastMs := map[causal.WriteID]uint64{}, map[causal.WriteID]uint64{}
	for d := range r.objects[node].Basis().All().All() {
		if v := r.log.versions[d]; r.changes[v.Change().ID][0] != nil {
			id := v.Change().ID
			firstMs[id], lastMs[id] = min(cmp.Or(firstMs[id], v.TimeMs), v.TimeMs), max(lastMs[id], v.TimeMs)
		}
	}
	h := r.read(node)
	for field := range fieldCount {
		changers := slices.DeleteFunc(slices.Collect(maps.Keys(firstMs)), func(id causal.WriteID) bool {
			return r.changes[id][0][field] == r.changes[id][1][field]
		})
		// A write can be the last one of a field if it has an attempt after the first attempts of all others.
		var allowed []byte
		for _, id := range changers {
			if !slices.ContainsFunc(changers, func(other causal.WriteID) bool { return firstMs[other] > lastMs[id] }) {
				allowed = append(allowed, r.changes[id][1][field])
			}
		}
		if len(changers) == 0 {
			allowed = []byte{0}
		}
		if !slices.Contains(allowed, h.value[field]) || h.inexact != "" {
			r.t.Fatalf("replica %d shows %v with the mark %q, want one of %v in field %d", node, h.value, h.inexact, allowed, field)
		}
	}
	return h
}
