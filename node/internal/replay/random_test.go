package replay

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/node/causal"
)

var seeds = flag.Uint64("replay.seeds", 3, "number of random histories for each configuration")

// TestRandomHistories gives each change a counter of its own. Every read must show 1 for the changes
// in its history and 0 for all others, however batches, retries and exchanges interleave.
func TestRandomHistories(t *testing.T) {
	for name, config := range map[string]struct{ checkpoints, keep, loseLog, dependent bool }{
		"default":        {checkpoints: true},
		"dependent":      {checkpoints: true, dependent: true},
		"no checkpoints": {},
		"lost log":       {checkpoints: true, loseLog: true},
		"lost log, keep": {checkpoints: true, loseLog: true, keep: true},
	} {
		for seed := range *seeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := randomRun{testCluster: newCluster(t), rand: rand.New(rand.NewPCG(seed, 1)), counterOf: map[causal.WriteID]int{}, counterAt: map[causal.Dot]int{}}
				r.options.Checkpoints, r.options.KeepStale, r.lossy = config.checkpoints, config.keep, config.loseLog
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
	rand  *rand.Rand
	lossy bool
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
	for len(r.counterOf) < 300 {
		switch node, step := r.rand.IntN(3), r.rand.IntN(100); {
		case step < 40:
			r.prepare(r.checkedRead(node))
		case step < 45:
			op := incrementOperation(fmt.Sprint("client", len(r.counterOf)), len(r.counterOf))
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
	for _, counter := range r.acknowledged {
		if final[counter] != 1 {
			r.t.Fatalf("acknowledged change %d counts %d times", counter, final[counter])
		}
	}
}

// checkedRead reads a replica. A client that is shown siblings resolves them correctly.
func (r *randomRun) checkedRead(node int) held {
	want := make([]byte, len(r.counterOf))
	for d := range r.objects[node].Basis().All().All() {
		if counter, ok := r.counterAt[d]; ok {
			want[counter] = 1
		}
	}
	h, err := r.tryRead(node)
	switch got := slices.Concat(h.value, make([]byte, len(want)-len(h.value))); {
	case err != nil && r.lossy:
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
		if requests = append(requests, r.pending[i]); r.rand.IntN(4) > 0 {
			r.pending = slices.Delete(r.pending, i, i+1)
		}
	}
	options := r.options
	if len(requests) == 1 && requests[0].operation == nil && !NeedsQueue(r.objects[node], requests[0].write, options.MaxSiblings) {
		options = Options{}
	}
	b := NewBatch(r.replayer(node), options)
	receipts, errs := make([]Receipt, len(requests)), make([]error, len(requests))
	for i, req := range requests {
		if req.operation != nil {
			receipts[i], errs[i] = b.Update(*req.operation)
		} else {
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
	for i, req := range requests {
		if errs[i] != nil {
			continue
		}
		r.acknowledged = append(r.acknowledged, req.counter)
		if req.operation == nil && r.rand.IntN(4) == 0 {
			r.prepare(r.issue(req.write.Value.Bytes, receipts[i].Token(r.objects[node], minted)))
		}
	}
}
