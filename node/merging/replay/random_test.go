package replay

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/slicesx"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
)

var seeds = flag.Uint64("replay.seeds", 3, "number of random histories for each configuration")

// TestRandomHistories gives each change a counter of its own. Every read must show 1 for the changes
// in its history and 0 for all others, however batches, retries and exchanges interleave. With
// expiry it must show 1 for the changes that an unexpired sibling contains; see countedSiblings.
func TestRandomHistories(t *testing.T) {
	first, count := testenv.FirstSeed(t), *seeds
	if testing.Short() {
		count = 1
	}
	for name, config := range map[string]struct{ checkpoints, keep, loseLog, dependent, expiry bool }{
		"default":                {checkpoints: true},
		"dependent":              {checkpoints: true, dependent: true},
		"no checkpoints":         {},
		"lost log":               {checkpoints: true, loseLog: true},
		"lost log, keep":         {checkpoints: true, loseLog: true, keep: true},
		"expiry":                 {checkpoints: true, expiry: true},
		"expiry, no checkpoints": {expiry: true},
		"expiry, lost log, keep": {checkpoints: true, expiry: true, loseLog: true, keep: true},
	} {
		for seed := first; seed < first+count; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := randomRun{testCluster: newCluster(t), rand: rand.New(rand.NewPCG(seed, 1)), counterOf: map[causal.WriteID]int{}, counterAt: map[causal.Dot]int{}}
				r.options.Checkpoints, r.options.KeepStale, r.lossy = config.checkpoints, config.keep, config.loseLog
				r.expiry = config.expiry
				if r.expiry {
					r.atFormat8() // TestRandomRequests has the deadlines of format 9
				}
				if config.dependent { // no merge then equals a written value, so forks are combined in steps
					r.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
						v, err := sumCounters(base, a, b)
						return v.Merged(v.Bytes, "merged"), err
					}
				}
				r.run()
			})
		}
	}
}

type randomRun struct {
	*testCluster
	rand   *rand.Rand
	lossy  bool
	expiry bool
	// reads counts all reads, and unmerged those that showed siblings.
	reads, unmerged int
	// pending are requests that may still be sent, or sent again.
	pending      []request
	counterOf    map[causal.WriteID]int
	counterAt    map[causal.Dot]int
	acknowledged []int
}

type request struct {
	write     Write
	operation *Operation
	counter   int
}

func (r *randomRun) run() {
	for len(r.counterOf) < testenv.Size(120, 300) {
		if r.expiry {
			r.advanceTime()
		}
		switch node, step := r.rand.IntN(3), r.rand.IntN(100); {
		case step < 40:
			r.prepare(r.checkedRead(node))
		case step < 45:
			op := incrementOperation(fmt.Sprint("client", len(r.counterOf)), len(r.counterOf))
			if r.expiry {
				op.Flags, op.Request = causal.KeepsMetadata, &causal.Request{Value: causal.Value{ExpiresMs: r.deadline()}}
			}
			r.queue(op.Key.WriteID(), request{operation: &op})
		case step < 80:
			r.send(node)
		case step < 95:
			r.join(node, r.rand.IntN(3))
		case step < 97:
			r.checkpoint(node)
		case step < 99:
			r.actors[node].Incarnation++
		case r.lossy:
			lost := r.rand.Uint64N(7)
			maps.DeleteFunc(r.log.versions, func(d causal.Dot, _ causal.Version) bool { return d.Counter%7 == lost })
		}
	}
	r.heal()
	final := r.checkedRead(0).value
	if r.expiry { // checkStored has checked the acknowledged changes
		if !r.lossy && r.unmerged > r.reads/2 {
			r.t.Fatalf("%d of %d reads showed siblings", r.unmerged, r.reads)
		}
		return
	}
	for _, counter := range r.acknowledged {
		if final[counter] != 1 {
			r.t.Fatalf("acknowledged change %d counts %d times", counter, final[counter])
		}
	}
}

// advanceTime lets single siblings expire, and sometimes the whole key.
func (r *randomRun) advanceTime() {
	r.seconds++
	r.ttl = 5 + r.rand.Uint64N(100)
	switch step := r.rand.IntN(100); {
	case step < 2:
		r.seconds += r.rand.Uint64N(150)
	case step < 10:
		r.sweep(r.rand.IntN(3))
	}
}

// changesOf returns the value that has the changes with these dots.
func (r *randomRun) changesOf(dots causal.Dots) []byte {
	value := make([]byte, len(r.counterOf))
	for d := range dots.All() {
		if counter, ok := r.counterAt[d]; ok {
			value[counter] = 1
		}
	}
	return value
}

// unionOf returns the changes in the values of the siblings. It does not depend on their histories.
func (r *randomRun) unionOf(siblings []causal.Version) []byte {
	value := make([]byte, len(r.counterOf))
	for _, v := range siblings {
		for counter, n := range v.Bytes {
			value[counter] |= min(n, 1)
		}
	}
	return value
}

// countedSiblings returns the siblings whose changes a read must show. It leaves out each one whose changes had all expired
// in other attempts when an unrelated sibling was written, as far as the replica still holds those attempts. It compares
// the test's counters, and shares no code with the merge.
func (r *randomRun) countedSiblings(node int) []causal.Version {
	o := r.visible(node).DecodePast()
	siblings := o.WithoutMarkers().Versions
	var alive, held causal.Dots
	for _, v := range siblings {
		alive = alive.Union(v.History.Seen.All())
	}
	for v := range o.All() {
		held = held.Union(v.Label)
	}
	isExpiredAttempt := func(v causal.Version) bool {
		own := v.History.Seen.All()
		var expired causal.Dots
		for _, restart := range siblings {
			for _, old := range o.Past {
				isRestart := restart.History.Seen.All().Intersect(own).Empty() && old.ExpiresMs != 0 && old.ExpiresMs <= restart.TimeMs
				if isRestart && old.Label.Intersect(alive).Empty() {
					expired = expired.Union(old.History.Seen.All())
				}
			}
		}
		rest, proof := own.Minus(expired), expired.Intersect(held)
		return !expired.Empty() && rest.SubsetOf(held) && slices.Equal(r.changesOf(proof), r.changesOf(proof.Union(rest)))
	}
	return slicesx.Without(siblings, isExpiredAttempt)
}

// checkStored checks that each new version has the changes of its history, and that a checkpoint
// outlives the write before it.
func (r *randomRun) checkStored(minted []causal.Version) {
	for i, v := range minted {
		got, want := slices.Concat(v.Bytes, make([]byte, len(r.counterOf)-len(v.Bytes))), r.changesOf(v.History.Seen.All())
		if v.History.Kind != causal.KindDetached && !slices.Equal(got, want) {
			r.t.Fatalf("%v %v:\ngot  %v\nwant %v", v.History.Kind, v.Dot(), got, want)
		}
		if v.History.Kind == causal.KindCheckpoint && i > 0 {
			if w := minted[i-1]; w.Label.SubsetOf(v.History.Seen.All()) && v.ExpiresMs < w.ExpiresMs {
				r.t.Fatalf("a checkpoint expires at %d, its write at %d", v.ExpiresMs, w.ExpiresMs)
			}
		}
	}
}

// checkedRead reads a replica. A client that is shown siblings resolves them correctly.
func (r *randomRun) checkedRead(node int) held {
	want := r.changesOf(r.objects[node].Basis().All())
	r.reads++
	if r.expiry {
		want = r.unionOf(r.countedSiblings(node))
		if listed := r.unionOf(WithoutExpiredAttempts(r.visible(node))); !slices.Equal(listed, want) {
			r.t.Fatalf("replica %d lists siblings with other changes:\ngot  %v\nwant %v", node, listed, want)
		}
	}
	h, err := r.tryRead(node)
	switch got := slices.Concat(h.value, make([]byte, len(want)-len(h.value))); {
	case err != nil && (r.lossy || r.expiry):
		r.unmerged++
		h.value = want
	case err != nil || !slices.Equal(got, want):
		r.t.Fatalf("replica %d: %v\ngot  %v\nwant %v", node, err, got, want)
	}
	return h
}

func (r *randomRun) prepare(h held) {
	w := r.write(h, increment(h.value, len(r.counterOf)))
	r.queue(w.ID, request{write: w})
}

func (r *randomRun) queue(id causal.WriteID, req request) {
	req.counter = len(r.counterOf)
	r.counterOf[id], r.pending = req.counter, append(r.pending, req)
}

// send stores a few pending requests as one batch.
func (r *randomRun) send(node int) {
	var requests []request
	for range min(len(r.pending), 1+r.rand.IntN(3)) {
		i := r.rand.IntN(len(r.pending))
		requests = append(requests, r.pending[i])
		if r.rand.IntN(4) > 0 {
			r.pending = slices.Delete(r.pending, i, i+1)
		}
	}
	options := r.options
	if len(requests) == 1 && requests[0].operation == nil && !NeedsQueue(r.visible(node), requests[0].write, options.MaxSiblings) {
		options = Options{}
	}
	b := NewPlanner(r.replayer(node), options)
	receipts, errs := make([]Planned, len(requests)), make([]error, len(requests))
	for i, req := range requests {
		if req.operation != nil {
			receipts[i], errs[i] = b.Update(r.asSent(*req.operation))
		} else {
			// The replicas that have the markers of this context count as unreachable.
			r.log.incomplete = req.write.Token.Kind == causal.TokenNothing && !req.write.Token.Heads.SeenBy(r.objects[node].Context)
			receipts[i], errs[i] = b.Put(req.write)
		}
	}
	if r.rand.IntN(10) == 0 {
		r.join(node, r.rand.IntN(3)) // arrives between the snapshot and the update
	}
	minted := r.commit(node, b)
	for _, v := range minted {
		if counter, ok := r.counterOf[v.History.ID]; ok {
			r.counterAt[v.Dot()] = counter
		}
	}
	r.checkStored(minted)
	for i, req := range requests {
		if errs[i] != nil {
			continue
		}
		r.acknowledged = append(r.acknowledged, req.counter)
		if req.operation == nil && r.rand.IntN(4) == 0 {
			r.prepare(r.issue(req.write.Value.Bytes, receipts[i].Token(r.visible(node), minted)))
		}
	}
}
