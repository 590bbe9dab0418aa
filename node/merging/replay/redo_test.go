package replay

import (
	"errors"
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

var redoSeeds = flag.Uint64("redo.seeds", 10, "number of random histories for Redo")

// The values of these tests have a status in byte 0. Its rule is that of "changed": the greater value
// wins a conflict, so changes do not commute. Each later byte counts one change.
func withStatus(counters causal.MergeFunc) Resolver {
	return Resolver{Merge: func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		v, err := counters(base, a, b)
		v.Bytes[0] = max(a.Bytes[0], b.Bytes[0])
		switch {
		case base.Value == nil:
		case a.Bytes[0] == base.Value.Bytes[0]:
			v.Bytes[0] = b.Bytes[0]
		case b.Bytes[0] == base.Value.Bytes[0]:
			v.Bytes[0] = a.Bytes[0]
		}
		return v, err
	}}
}

// greaterCounters is wrong for counters: if both sides have changed them, it keeps only one side.
func greaterCounters(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	keep := a.Bytes
	if unchanged := func(v []byte) bool { return base.Value != nil && slices.Equal(v[1:], base.Value.Bytes[1:]) }; unchanged(a.Bytes) ||
		(!unchanged(b.Bytes) && slices.Compare(a.Bytes[1:], b.Bytes[1:]) < 0) {
		keep = b.Bytes
	}
	return causal.Value{Bytes: slices.Clone(keep), TimeMs: max(a.TimeMs, b.TimeMs)}, nil
}

func redoOptions(sinceMs uint64, activations ...Activation) RedoOptions {
	return RedoOptions{
		SinceMs: sinceMs, Activations: activations, IsCorrection: func(causal.WriteID) bool { return false },
		IsSuspect: func(causal.Provenance) bool { return false }, IsTransient: func(error) bool { return false },
	}
}

// incident is a key whose resolver is wrong for a while.
type incident struct {
	randomRun
	right, wrong Resolver
	sinceMs      uint64
}

func newIncident(t *testing.T, seed uint64) *incident {
	c := &incident{right: withStatus(sumCounters), wrong: withStatus(greaterCounters)}
	c.randomRun = randomRun{testCluster: newCluster(t), rand: rand.New(rand.NewPCG(seed, 2)), counterOf: map[causal.WriteID]int{{}: 0}}
	c.right.Update, c.wrong.Update = c.runAgain, c.runAgain
	c.resolver = c.right
	c.put(0, c.read(0), 0)
	c.heal()
	c.sinceMs = c.clock
	return c
}

func (c *incident) activate(r Resolver) {
	// Clients that have read a merge of the previous resolver have a test of their own.
	c.pending = slices.DeleteFunc(c.pending, func(req request) bool { return req.write.Token.Kind == causal.TokenMerged })
	c.resolver = r
}

// traffic makes n changes by put and by operation, with retries, batches and delayed replication.
func (c *incident) traffic(n int) {
	for n += len(c.counterOf); len(c.counterOf) < n; {
		switch node, step := c.rand.IntN(3), c.rand.IntN(100); {
		case step < 25:
			if h, err := c.tryRead(node); err == nil {
				c.change(h)
			}
		case step < 30:
			op := incrementOperation(string(rune(len(c.counterOf))), len(c.counterOf))
			c.clock++
			op.TimeMs = c.clock
			c.queue(op.Key.WriteID(), request{operation: &op})
		case step < 60:
			c.flush(node)
		case step < 98:
			c.join(node, c.rand.IntN(3))
		default:
			c.checkpoint(node)
		}
	}
}

func (c *incident) change(h held) {
	value := increment(h.value, len(c.counterOf))
	if c.rand.IntN(2) == 0 {
		value[0] = byte(c.rand.IntN(256))
	}
	w := c.write(h, value)
	c.queue(w.ID, request{write: w})
}

func (c *incident) flush(node int) {
	var requests []request
	for range min(len(c.pending), 1+c.rand.IntN(4)) {
		i := c.rand.IntN(len(c.pending))
		requests = append(requests, c.pending[i])
		if c.rand.IntN(8) > 0 {
			c.pending = slices.Delete(c.pending, i, i+1)
		}
	}
	options := c.options
	if len(requests) == 1 && requests[0].operation == nil && !NeedsQueue(c.visible(node), requests[0].write, options.MaxSiblings) {
		options = Options{}
	}
	b := NewPlanner(c.replayer(node), options)
	receipts, errs := make([]Planned, len(requests)), make([]error, len(requests))
	for i, req := range requests {
		if req.operation != nil {
			receipts[i], errs[i] = b.Update(c.asSent(*req.operation))
		} else {
			receipts[i], errs[i] = b.Put(req.write)
		}
	}
	minted := c.commit(node, b)
	for i, req := range requests {
		if errs[i] == nil && req.counter > 0 {
			c.acknowledged = append(c.acknowledged, req.counter)
			if req.operation == nil && c.rand.IntN(4) == 0 {
				c.change(c.issue(req.write.Value.Bytes, receipts[i].Token(c.visible(node), minted)))
			}
		}
	}
}

// correct queues a correction like any other write, and reports whether one was needed.
func (c *incident) correct(node int) (Redone, bool, error) {
	generation := byte(1)
	o := redoOptions(c.sinceMs, Activation{c.sinceMs, &c.wrong}, Activation{TimeMs: c.clock})
	o.IsCorrection = func(id causal.WriteID) bool {
		is := id == causal.WriteID{0xff, id[1]}
		if is {
			generation = max(generation, id[1]+1)
		}
		return is
	}
	out, err := c.replayer(node).Redo(o)
	h, readErr := c.tryRead(node)
	if err = errors.Join(err, readErr); err != nil || slices.Equal(h.value, out.Value.Bytes) {
		return out, false, err
	}
	w := c.write(h, out.Value.Bytes)
	w.ID, w.Flags = causal.WriteID{0xff, generation}, 0 // a redo has no flags
	c.pending = append(c.pending, request{write: w})
	return out, true, nil
}

func (c *incident) drain() {
	for len(c.pending) > 0 {
		c.flush(c.rand.IntN(3))
		c.heal()
	}
	c.heal()
}

func (c *incident) wrongCounters(value []byte) (n int) {
	for _, counter := range c.acknowledged {
		if counter >= len(value) || value[counter] != 1 {
			n++
		}
	}
	return n
}

func TestRedoLeavesHealthyKeysAlone(t *testing.T) {
	for seed := range *redoSeeds {
		c := newIncident(t, seed)
		c.traffic(60)
		c.drain()
		if out, needed, err := c.correct(0); err != nil || needed || out.UnknownBases > 0 {
			t.Errorf("seed %d: changed: %v, unknown bases: %d, error: %v", seed, needed, out.UnknownBases, err)
		}
	}
}

// TestRedoRestoresEveryChange corrects a key on two replicas at once while clients keep writing.
func TestRedoRestoresEveryChange(t *testing.T) {
	seeds := []uint64{323} // has a checkpoint that only an order with a late sibling reproduces
	for seed := range *redoSeeds {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		c := newIncident(t, seed)
		c.activate(c.wrong)
		c.traffic(40)
		c.activate(c.right)
		c.traffic(10)
		c.heal()
		damaged := c.read(0).value
		if c.wrongCounters(damaged) == 0 {
			t.Errorf("seed %d: the wrong resolver has lost nothing", seed)
		}
		// Both resolvers have the same rule for the status.
		if out, _, err := c.correct(0); err != nil || out.Value.Bytes[0] != damaged[0] {
			t.Errorf("seed %d: the redo changes the status, or fails: %v", seed, err)
		}
		c.traffic(2)
		_, _, _ = c.correct(1) // this replica may be behind
		c.traffic(10)
		for pass := 0; ; pass++ {
			c.drain()
			out, needed, err := c.correct(0)
			if err != nil || pass == 3 || out.UnknownBases > 0 {
				t.Fatalf("seed %d, pass %d: unknown bases: %d, error: %v", seed, pass, out.UnknownBases, err)
			}
			if !needed {
				break
			}
		}
		if n := c.wrongCounters(c.read(0).value); n > 0 {
			t.Errorf("seed %d: %d changes do not count once", seed, n)
		}
	}
}

func (c *incident) wantRedo(o RedoOptions, unknownBases int, value ...byte) {
	c.t.Helper()
	out, err := c.replayer(0).Redo(o)
	if err != nil || out.UnknownBases != unknownBases || !slices.Equal(out.Value.Bytes, value) {
		c.t.Fatalf("got %v with %d unknown bases and the error %v, want %v with %d", out.Value.Bytes, out.UnknownBases, err, value, unknownBases)
	}
}

// TestRedoMarksAGuessedBase has a client read a wrong merge, and write after the rollback.
func TestRedoMarksAGuessedBase(t *testing.T) {
	c := newIncident(t, 0)
	c.activate(c.wrong)
	c.put(0, c.read(0), 0, 1)
	c.put(1, c.read(1), 0, 1)
	c.heal()
	h := c.read(0)
	c.activate(c.right)
	o := redoOptions(c.sinceMs, Activation{c.sinceMs, &c.wrong}, Activation{TimeMs: c.clock})
	c.put(0, h, 0, 2)
	c.wantRedo(o, 1, 0, 3)
}

func TestRedoLooksBehindASlowClock(t *testing.T) {
	c := newIncident(t, 0)
	c.activate(c.wrong)
	c.put(0, c.read(0), 0, 1)
	c.put(1, c.read(1), 0, 1)
	c.heal()
	c.put(0, c.read(0), 0, 2)
	c.heal()
	c.clock = 0
	c.put(2, c.read(2), 0, 3)
	c.heal()
	c.activate(c.right)
	c.wantRedo(redoOptions(c.sinceMs, Activation{c.sinceMs, &c.wrong}), 0, 0, 4)
}

func TestRedoFailsAtAGap(t *testing.T) {
	c := newIncident(t, 1)
	c.activate(c.wrong)
	c.traffic(100)
	c.drain()
	delete(c.log.versions, causal.Dot{Actor: c.actors[0], Counter: 3})
	if _, _, err := c.correct(0); !errors.Is(err, fork.ErrMissing) {
		t.Fatal(err)
	}
}

// TestValueAtTime checks that the value at a time has exactly the changes stamped up to that time.
// Every other history has a gap, which may cause an error, but no other value.
func TestValueAtTime(t *testing.T) {
	refused := 0
	for seed := range *redoSeeds {
		c := newIncident(t, seed)
		c.traffic(60)
		c.drain()
		all, hasGap := maps.Clone(c.log.versions), seed%2 == 1
		if hasGap {
			delete(c.log.versions, causal.Dot{Actor: c.actors[1], Counter: 5})
		}
		for ms := c.sinceMs; ms <= c.clock; ms += 7 {
			got, err := c.valueAt(ms)
			if hasGap && errors.Is(err, fork.ErrMissing) {
				refused++
				continue
			}
			want := make([]byte, len(c.counterOf))
			for _, v := range all {
				if v.TimeMs <= ms {
					want[c.counterOf[v.History.ID]] = 1
				}
			}
			got.Bytes = slices.Concat(got.Bytes, make([]byte, len(want)-len(got.Bytes)))
			if err != nil || !slices.Equal(got.Bytes[1:], want[1:]) {
				t.Fatalf("seed %d at %d: %v\ngot  %v\nwant %v", seed, ms, err, got.Bytes[1:], want[1:])
			}
		}
	}
	if refused == 0 {
		t.Error("no gap was noticed")
	}
}

func (c *testCluster) valueAt(ms uint64) (causal.Value, error) {
	t, err := c.replayer(0).Rewind(ms)
	if err != nil {
		return causal.Value{}, err
	}
	past, err := t.Past(c.nowMs())
	if err != nil {
		return causal.Value{}, err
	}
	v, _, err := past.Merge()
	return v, err
}

// Replicas remove purged versions from their logs in the background. The error must not depend on how far they are.
func TestValueAtTimeBeforePurge(t *testing.T) {
	c := newCluster(t)
	var times []uint64
	for range 40 {
		c.put(0, c.read(0), 1)
		c.clock += 10
		times = append(times, c.clock)
	}
	c.store(0, c.objects[0].Erase(c.clock))
	check := func(when string) {
		for _, ms := range times[:len(times)-1] {
			if _, err := c.valueAt(ms); !errors.Is(err, errErased) {
				t.Fatalf("%s, at %d: got %v, want %v", when, ms, err, errErased)
			}
		}
	}
	check("with the log")
	clear(c.log.versions)
	check("without the log")
}

// The end of a value drops the key's log, which has the markers of the values before it.
func TestValueAtTimeAfterSeveralValues(t *testing.T) {
	c := newCluster(t)
	var times []uint64
	for _, writes := range []int{1, 60, 5} { // the second value evicts the markers of the first from the object
		c.store(0, c.objects[0].Erase(c.clock))
		clear(c.log.versions)
		c.clock += 10
		c.sell(0, writes)
		times = append(times, c.clock)
		c.sell(0, 1)
	}
	for _, ms := range times[:2] {
		if v, err := c.valueAt(ms); !errors.Is(err, ErrHistory) {
			t.Errorf("at %d, before the last purge: got %+v, %v", ms, v, err)
		}
	}
	v, err := c.valueAt(times[2])
	assert.OK(t, err)
	wantEqual(t, v.Bytes[0], 5)

	c.log.incomplete = true // an unreachable node may have a marker of that time
	_, err = c.valueAt(times[2])
	wantError(t, err, ErrHistory)
}

// TestValueAtTimeOfErasedVersions checks that markers, which are tombstones, do not pass for a time at
// which the key had no value.
func TestValueAtTimeOfErasedVersions(t *testing.T) {
	for name, erase := range map[string]func(causal.Object) causal.Object{
		"purge":     func(o causal.Object) causal.Object { return o.Erase(1000) },
		"full disk": causal.Object.ErasePast,
	} {
		c := newCluster(t)
		c.put(0, c.read(0), 1)
		c.clock += 10
		alive := c.clock
		c.put(0, c.read(0))
		c.store(0, erase(c.objects[0]))
		if v, err := c.valueAt(alive); !errors.Is(err, errErased) {
			t.Errorf("%s: got %+v, %v", name, v, err)
		}
		if v, err := c.valueAt(1000); err != nil || !v.Deleted {
			t.Errorf("%s: afterwards, got %+v, %v", name, v, err)
		}
	}
}

func TestListReadsOnlyTheNewestVersions(t *testing.T) {
	c := newCluster(t)
	c.sell(0, 200)
	delete(c.log.versions, causal.Dot{Actor: c.actors[0], Counter: 20})
	l := c.replayer(0).List(0, 0, 50)
	if len(l.Entries) != 50 || !l.Complete || !l.Truncated || l.Entries[49].Bytes[0] != 151 || l.Entries[49].Base.Bytes[0] != 150 {
		t.Errorf("got %d entries, complete: %v, truncated: %v", len(l.Entries), l.Complete, l.Truncated)
	}
	if l = c.replayer(0).List(0, 0, 1000); l.Complete {
		t.Error("the gap is not reported")
	}
}
