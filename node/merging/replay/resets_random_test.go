package replay

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
)

// TestRandomResets mixes changes, deletes and replacements, with retries on all replicas. Its model knows only
// which requests each client had seen: a value is the winning reset, plus the changes that no reset has seen.
func TestRandomResets(t *testing.T) {
	first := testenv.FirstSeed(t)
	for name, config := range map[string]struct {
		deletes, replacements, joins int
		// losesDeletes makes the resolver unable to merge a delete.
		losesDeletes bool
		// busy is the percentage of requests with resetStep.isBusy.
		busy int
	}{
		"deletes":       {deletes: 20, joins: 15},
		"deletes apart": {deletes: 20, joins: 2},
		"both":          {deletes: 10, replacements: 15, joins: 15},
		"both apart":    {deletes: 10, replacements: 15, joins: 2},
		"lost deletes":  {deletes: 15, replacements: 15, joins: 15, losesDeletes: true},
		"both, busy":    {deletes: 5, replacements: 40, joins: 15, busy: 80},
		"lost, busy":    {deletes: 15, replacements: 25, joins: 15, busy: 70, losesDeletes: true},
	} {
		for seed := first; seed < first+*seeds; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 2))
				var steps []resetStep
				for len(steps) < 150 {
					s := resetStep{kind: "join", node: rng.IntN(3), number: len(steps), from: rng.IntN(3)}
					switch n, kind := rng.IntN(80+config.joins), rng.IntN(100); {
					case n < 33 && kind < config.deletes:
						s.kind = "delete"
					case n < 33 && kind < config.deletes+config.replacements:
						s.kind = "replace"
					case n < 33:
						s.kind = "change"
					case n < 78: // a recent request, which may have been sent before
						s.kind, s.number = "send", s.number-1-rng.IntN(8)
						s.isBusy = kind < config.busy
					case n < 80:
						s.kind = "checkpoint"
					}
					steps = append(steps, s)
				}
				steps = append(steps, resetStep{kind: "join", from: 1}, resetStep{kind: "join", from: 2}, resetStep{kind: "change", number: len(steps)})
				checkResets(t, steps, config.losesDeletes)
			})
		}
	}
}

// TestShrunkResets has rare histories of TestRandomResets. In a step, "change 5 1" reads replica 1 to prepare request 5,
// "send 5 2" sends that request to replica 2, and "join 2 0" copies the object of replica 2 to replica 0.
// "queue" is like "send", for a busy key.
func TestShrunkResets(t *testing.T) {
	for name, history := range map[string]string{
		"the ancestor has not lost the delete": `replace 1 1, send 1 2, join 2 1, delete 2 1, change 3 2, send 2 2, send 3 0,
			change 4 1, join 2 0, send 4 2, replace 5 0, send 5 2, change 6 2`,
		"a rival lies between two attempts": `replace 1 1, replace 2 1, send 1 1, send 2 0, send 1 0, join 0 2, join 2 1,
			change 3 0, send 3 2, change 4 1, send 4 0, replace 5 0, join 2 1, send 5 1, change 6 1`,
		"a second delete is lost": `change 1 0, send 1 0, delete 2 0, send 2 1, join 1 2, change 3 0, send 3 2, change 4 0,
			send 4 1, join 1 0, delete 5 2, send 5 2, join 2 0, change 6 0`,
		"a retry has seen an earlier mark": `change 1 2, send 1 0, change 2 0, send 2 1, delete 3 0, send 3 1, replace 4 1,
			send 4 2, send 4 0, join 2 1, delete 5 1, change 6 1, send 5 1, send 6 1, join 1 0, change 7 0`,
		"only the rival has seen the lost delete": `replace 1 1, send 1 1, replace 2 1, send 2 2, delete 3 2, send 3 2, change 4 2,
			change 5 0, queue 5 1, join 1 0, queue 4 0, join 1 2, replace 6 2, replace 7 0, queue 6 0, send 7 1, join 1 0, change 8 0`,
		"only the common history loses the delete": `replace 1 1, send 1 0, delete 2 0, send 2 2, replace 3 2, change 4 2, change 5 0,
			send 3 2, send 4 0, send 5 1, replace 6 1, join 1 0, queue 6 2, delete 7 0, queue 7 2, change 8 2`,
	} {
		t.Run(name, func(t *testing.T) {
			var steps []resetStep
			for text := range strings.SplitSeq(history, ",") {
				var s resetStep
				if _, err := fmt.Sscan(text, &s.kind, &s.number, &s.node); err != nil {
					t.Fatal(err)
				}
				s.from = s.number
				s.isBusy = s.kind == "queue"
				steps = append(steps, s)
			}
			checkResets(t, steps, true)
		})
	}
}

type resetStep struct {
	kind               string
	node, number, from int
	// isBusy gives a request the time of the previous one, and has it merged before it is stored.
	isBusy bool
}

type resetRequest struct {
	write   Write
	isReset bool
	// knew has the numbers of the requests that the client had seen, with the ranks of their first attempts, by
	// time and then by dot.
	knew map[int]uint64
}

func checkResets(t *testing.T, steps []resetStep, losesDeletes bool) {
	run := func(steps []resetStep) ([]string, error) { return runResets(newCluster(t), steps, losesDeletes) }
	if _, err := run(steps); err != nil {
		trace, err := run(shrinkResets(steps, run))
		t.Fatalf("%v\n%s", err, strings.Join(trace, "\n"))
	}
}

// shrinkResets removes steps for as long as the run still fails.
func shrinkResets(steps []resetStep, run func([]resetStep) ([]string, error)) []resetStep {
	for before := 0; before != len(steps); {
		before = len(steps)
		for i := len(steps) - 1; i >= 0; i-- {
			fewer := slices.Concat(steps[:i], steps[i+1:])
			if _, err := run(fewer); err != nil {
				steps = fewer
			}
		}
	}
	return steps
}

// resetRun plays steps on a cluster. Request n owns counter n: a change sets it to 1, and a replacement to 100.
type resetRun struct {
	*testCluster
	requests map[int]*resetRequest
	numberAt map[causal.Dot]int
	trace    []string
	sentMs   uint64
}

func runResets(c *testCluster, steps []resetStep, losesDeletes bool) (trace []string, _ error) {
	r := resetRun{testCluster: c, requests: map[int]*resetRequest{}, numberAt: map[causal.Dot]int{}}
	r.resolver.MergesDeletes = !losesDeletes
	for _, s := range steps {
		var err error
		switch s.kind {
		case "join":
			r.join(s.node, s.from)
			r.logf("n%d gets the object of n%d", s.node, s.from)
		case "checkpoint":
			r.logf("n%d: checkpoint %v", s.node, r.checkpoint(s.node))
		case "send", "queue":
			err = r.sendRequest(s)
		default:
			err = r.prepareRequest(s)
		}
		if err != nil {
			return r.trace, err
		}
	}
	return r.trace, nil
}

func (r *resetRun) logf(format string, args ...any) {
	r.trace = append(r.trace, fmt.Sprintf(format, args...))
}

func (r *resetRun) sendRequest(s resetStep) error {
	req := r.requests[s.number]
	if req == nil {
		return nil
	}
	r.clock++
	if !s.isBusy || r.sentMs == 0 {
		r.sentMs = r.clock
	}
	if s.isBusy {
		defer func(usual int) { r.options.MaxSiblings = usual }(r.options.MaxSiblings)
		r.options.MaxSiblings = 1
	}
	req.write.Value.TimeMs = r.sentMs
	_, minted, err := r.send(s.node, req.write)
	for _, v := range minted {
		if v.Change().Kind.IsWrite() {
			r.numberAt[v.Dot()] = s.number
		}
	}
	r.logf("n%d gets #%d at %d ms, stores %d versions", s.node, s.number, r.sentMs, len(minted))
	return err
}

// prepareRequest reads the key, checks its value, and builds a write with that context.
func (r *resetRun) prepareRequest(s resetStep) error {
	req := &resetRequest{isReset: s.kind != "change", knew: map[int]uint64{}}
	for d := range r.objects[s.node].Basis().All().All() {
		if n, ok := r.numberAt[d]; ok {
			rank := r.log.versions[d].TimeMs<<32 | uint64(d.Actor.Node[0])<<16 | d.Counter
			req.knew[n] = min(cmp.Or(req.knew[n], rank), rank)
		}
	}
	h, err := r.tryRead(s.node)
	got := map[int]byte{}
	for n, count := range h.value {
		if count != 0 {
			got[n] = count
		}
	}
	r.logf("#%d, a %s, reads %v from n%d", s.number, s.kind, got, s.node)
	want := r.valueAfter(req.knew)
	if h.inexact == InexactDelete && !r.resolver.MergesDeletes {
		r.logf("that value is marked")
		if !req.isReset {
			return nil // a change would accept the value, and end the mark
		}
	} else if err != nil || h.inexact != "" || !maps.Equal(got, want) {
		return fmt.Errorf("got %v, mark %q, error %v; want %v", got, h.inexact, err, want)
	}
	switch s.kind {
	case "change":
		req.write = r.write(h, increment(h.value, s.number))
	case "delete":
		req.write = r.write(h, nil)
	case "replace":
		req.write = r.replacement(h, append(make([]byte, s.number), 100)...)
	}
	r.requests[s.number] = req
	return nil
}

// valueAfter returns the value after the requests in has, which maps their numbers to their ranks.
func (r *resetRun) valueAfter(has map[int]uint64) map[int]byte {
	wiped := map[int]uint64{}
	for n := range has {
		if r.requests[n].isReset {
			maps.Copy(wiped, r.requests[n].knew)
		}
	}
	value := map[int]byte{}
	winner := -1
	for n, rank := range has {
		_, isWiped := wiped[n]
		switch req := r.requests[n]; {
		case isWiped || req.write.Value.Deleted:
		case !req.isReset:
			value[n] = 1
		case rank > has[winner]:
			winner = n
		}
	}
	if winner >= 0 {
		value[winner] = 100
	}
	return value
}
