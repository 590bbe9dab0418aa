// Package variable checks that a key with one writer behaves like a variable: every kind of write has
// the effect that it would have on one machine. It acts as an application and uses only the HTTP API,
// so it runs against both simulated clusters and real processes.
//
// A writer keeps a plain copy of its key, repeats each request until it is answered, and compares every
// value that it gets with the copy. The copy is never merged, and never corrected from an answer. On a
// shared key, each writer does the same with its own fields.
//
// [Workload.Run] goes through the kinds of write in turn (kinds.go), and gives each to an idle writer
// (writer.go). A fault that blocks some writers therefore does not keep the other kinds from being tried.
//
// A mark needs a fault as its cause. Where the store promises less, less is checked:
//   - A key is given up if a write stays undecided for about context_lifetime, or if, with exact merges, a
//     PUT without a context is repeated or marked.
//   - The siblings of a 300 are not compared after a fault that destroys history or breaks the resolver.
//   - Under the policy siblings, a write that may have been stored twice may return as a sibling.
//   - A value is no longer compared after the mark "expired", or after an expiry or a revert in a run with
//     wrong clocks.
package variable

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
)

// The promises that violations refer to.
const (
	isVariable = "one writer sees a variable"
	hasCause   = "refusals and marks have a cause"
	countsOnce = "a late retry takes effect once"
)

// Options configure a Workload. The functions must be safe for concurrent use.
type Options struct {
	Seed uint64
	// Plain lists the keyspaces without exact merges to use: LWW, Siblings or both. LWW needs correct clocks.
	Plain []string
	// Script makes a script the resolver of the keyspace Functions, in place of builtin:cart.
	Script bool
	// LateRetries adds writes that are retried after hundreds of others; see RetryLate.
	LateRetries bool
	// Retention is how long contexts are valid, and how long nodes keep earlier values and recognize retries.
	Retention time.Duration
	// ClockError is how wrong the nodes' clocks can be, or 0 if they are correct.
	ClockError time.Duration
	// NoFallbacks states that every node is always a primary of every key, so the default quorums are majorities.
	NoFallbacks bool
	// FewPrimaries is set if a key may have fewer than three primaries, which do not vote on conditions.
	FewPrimaries bool
	// DamagedDisks permits status 500.
	DamagedDisks bool
	// HadFullDisk, if set, reports whether a disk has been full. Requests with sloppy=false may then be marked too.
	HadFullDisk func() bool

	Transport http.RoundTripper
	// Hosts returns the nodes that clients can currently use.
	Hosts func() []string
	// Disturbed reports whether a fault may keep nodes from answering each other in time.
	Disturbed func() bool
	// MayConflict reports whether a fault so far has destroyed history or broken the keyspace's resolver.
	MayConflict func(keyspace string) bool
	// Now returns the correct time, and Elapsed the time since the start of the run.
	Now     func() time.Time
	Elapsed func() time.Duration
	// Violation receives the key as keyspace/key.
	Violation func(promise, key, detail string)
	// Trace, if set, receives a line for each request.
	Trace func(line string)
}

// Stats count the results of a workload.
type Stats struct {
	Writers, Reads int
	// These count writes by their outcome after all retries.
	Acknowledged, Refused, Unknown int
	// Compared counts the values that were compared with a copy.
	Compared int
	// Excused counts the writers whose final value is not known, because of an answer that said so.
	Excused int
	// LateRetries counts the retries after hundreds of other writes.
	LateRetries int
}

// Workload is a group of writers.
type Workload struct {
	opts  Options
	kinds []kind
	late  *lateRetries
	// gate is held to start a write, and during a pause. It is a channel because waiting for
	// a mutex would stop virtual time.
	gate   chan struct{}
	writes sync.WaitGroup
	mu     struct {
		sync.Mutex
		rng *rand.Rand
		// A writer that is not in idle belongs to the goroutine of its write.
		writers, idle []*writer
		// running holds the kinds of which a write is in progress.
		running  map[string]bool
		slowdown int
		faults   []*fault
		coverage Coverage
		stats    Stats
	}
}

// New returns a workload. Call Setup before any other method.
func New(o Options) *Workload {
	w := &Workload{opts: o, kinds: allKinds(), gate: make(chan struct{}, 1)}
	w.mu.rng = rand.New(rand.NewPCG(o.Seed, 0x766172))
	w.mu.rng.Shuffle(len(w.kinds), func(i, j int) { w.kinds[i], w.kinds[j] = w.kinds[j], w.kinds[i] })
	w.mu.running, w.mu.coverage, w.mu.slowdown = map[string]bool{}, Coverage{}, 1
	if o.LateRetries {
		w.late = &lateRetries{w: w, rng: rand.New(rand.NewPCG(o.Seed, 0x6c6174))}
	}
	return w
}

// roundLength is the time in which Run starts each kind of write once. It is below recoveryTime, so that
// the shortest fault meets all kinds.
const roundLength = 2800 * time.Millisecond

// Run starts writes until ctx is cancelled. Those in progress go on, because their answers may have to wait for
// the end of a fault: call Drain after that.
func (w *Workload) Run(ctx context.Context) {
	for turn := 0; jobs.Pause(ctx, w.interval()); turn++ {
		w.gate <- struct{}{}
		w.start(ctx, w.kinds[turn%len(w.kinds)])
		if w.late != nil && turn%lateWriteTurns == 0 {
			w.late.start(ctx)
		}
		w.startUntried(ctx, recoveryTime/2)
		<-w.gate
	}
	w.gate <- struct{}{}
	w.startUntried(ctx, 0)
	<-w.gate
}

func (w *Workload) interval() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return roundLength * time.Duration(w.mu.slowdown) / time.Duration(len(w.kinds))
}

// start starts a write of a kind, unless one is in progress. The caller must hold the gate.
func (w *Workload) start(ctx context.Context, k kind) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.running[k.name] {
		return
	}
	w.mu.running[k.name] = true
	began := w.opts.Now()
	w.writes.Go(func() {
		sent := false
		for tries := 0; !sent && tries < maxWriterTries; tries++ {
			sent = w.tryWrite(context.WithoutCancel(ctx), k)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if sent {
			w.countWriteLocked(k.name, began)
		}
		delete(w.mu.running, k.name)
	})
}

// maxWriterTries limits the writers that are tried for one write. A writer sends nothing if the read before its
// write shows that it must retire.
const maxWriterTries = 8

// tryWrite lets one writer make a write, and reports whether it has sent it.
func (w *Workload) tryWrite(ctx context.Context, k kind) bool {
	c := w.takeWriter(k)
	sent := c.step(ctx, k)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.idle = append(w.mu.idle, c)
	return sent
}

// takeWriter returns an idle writer that can make a kind of write, or else the writer of a new key.
func (w *Workload) takeWriter(k kind) *writer {
	w.mu.Lock()
	defer w.mu.Unlock()
	able := slicesx.Filter(w.mu.idle, func(c *writer) bool { return c.canMake(k) })
	if len(able) == 0 {
		keyspace := Rules
		if k.needs&needsFunction != 0 {
			keyspace = Functions
		}
		return w.addWriterLocked(keyspace, usesMajorities)
	}
	c := able[w.mu.rng.IntN(len(able))]
	w.mu.idle = slices.DeleteFunc(w.mu.idle, func(other *writer) bool { return other == c })
	return c
}

// addWriterLocked adds the writer of a new key.
func (w *Workload) addWriterLocked(keyspace string, m mode) *writer {
	id := len(w.mu.writers)
	c := &writer{
		client: w.newClient(keyspace, fmt.Sprintf("%s-%d", m, id), w.mu.rng.Uint64()),
		mode:   m,
		name:   fmt.Sprint("w", id),
		states: []state{{since: w.opts.Now()}},
	}
	w.mu.writers = append(w.mu.writers, c)
	w.mu.stats.Writers++
	return c
}

// Pause waits until the writes in progress are answered, and holds back new ones until resume is called.
func (w *Workload) Pause(ctx context.Context) (resume func()) {
	w.gate <- struct{}{}
	w.startUntried(ctx, 0)
	w.writes.Wait()
	return func() { <-w.gate }
}

// SlowDown divides the rate of writes by factor until resume is called.
func (w *Workload) SlowDown(factor int) (resume func()) {
	set := func(factor int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.slowdown = factor
	}
	set(factor)
	return func() { set(1) }
}

// Drain waits for the writes that were in progress when Run returned.
func (w *Workload) Drain() { w.writes.Wait() }

// Verify compares each key with its copy. It must follow Drain, and the replicas must have converged.
func (w *Workload) Verify(ctx context.Context) {
	w.mu.Lock()
	writers := slices.Clone(w.mu.writers)
	w.mu.Unlock()
	var reads sync.WaitGroup
	for _, c := range writers {
		reads.Go(func() { c.verify(ctx) })
	}
	reads.Wait()
}

// Stats returns the counts so far.
func (w *Workload) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.stats
}

func (w *Workload) count(update func(*Stats)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	update(&w.mu.stats)
}

func (w *Workload) since(t time.Time) time.Duration { return w.opts.Now().Sub(t) }

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func oneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }
