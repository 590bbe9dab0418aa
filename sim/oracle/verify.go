package oracle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dynamo/node/base/jobs"
)

// Setup creates the keyspace with the given JSON options, uploads Rules, and waits until each host
// accepts a write. All members must be up.
func Setup(ctx context.Context, transport http.RoundTripper, hosts []string, options string) error {
	return setup(ctx, transport, hosts, options, Request{Body: []byte(Rules)})
}

// SetupScript is like Setup, but uploads a script.
func SetupScript(ctx context.Context, transport http.RoundTripper, hosts []string, options, script string) error {
	return setup(ctx, transport, hosts, options, Request{Body: []byte(script), ContentType: "text/javascript"})
}

// SetupMerge3 is like Setup, but uploads Merge3Script.
func SetupMerge3(ctx context.Context, transport http.RoundTripper, hosts []string, options string) error {
	return SetupScript(ctx, transport, hosts, options, Merge3Script)
}

// SetupMerge3WithoutEmpty is like Setup, but uploads Merge3ScriptWithoutEmpty.
func SetupMerge3WithoutEmpty(ctx context.Context, transport http.RoundTripper, hosts []string, options string) error {
	return SetupScript(ctx, transport, hosts, options, Merge3ScriptWithoutEmpty)
}

// SetupMerge3WithValidate is like SetupMerge3, but the script refuses shared keys with many entries.
func SetupMerge3WithValidate(ctx context.Context, transport http.RoundTripper, hosts []string, options string) error {
	return SetupScript(ctx, transport, hosts, options, Merge3Script+validateScript)
}

// Prepare waits until each host knows replacements and has a majority vote on them, if the workload has shared keys.
// It also creates the keyspace of jobs. Call it after Setup and before Run, while all members are up.
func (w *Workload) Prepare(ctx context.Context) error {
	if w.hasJobs() {
		if err := w.prepareJobs(ctx); err != nil {
			return err
		}
	}
	if !w.opts.SharedKeys {
		return nil
	}
	for i, host := range w.opts.Hosts(firstSharedUser) {
		path := fmt.Sprintf("/v1/kv/%s/setup%d", Keyspace, i)
		read := Request{Method: http.MethodGet, Path: path + "?r=all"}.Send(ctx, w.opts.Transport, host)
		q := Request{
			Method: http.MethodPut, Path: path + "?w=all&sloppy=false", Body: []byte("{}"),
			Context: read.Context, IdempotencyKey: "prepare", IfMatch: read.ETag, Replace: true,
		}
		if err := awaitResponse(ctx, w.opts.Transport, host, q, nil); err != nil {
			return err
		}
	}
	return nil
}

// awaitResponse repeats a request until it succeeds and done, if it is not nil, accepts the response.
func awaitResponse(ctx context.Context, transport http.RoundTripper, host string, q Request, done func(Response) bool) error {
	var r Response
	for range 100 {
		if r = q.Send(ctx, transport, host); r.outcome() == acknowledged && (done == nil || done(r)) {
			return nil
		}
		if r.Status == http.StatusUnprocessableEntity || !jobs.Pause(ctx, 200*time.Millisecond) {
			break
		}
	}
	return fmt.Errorf("oracle: %s %s via %s: %v %.300s", q.Method, q.Path, host, r, r.Body)
}

func setup(ctx context.Context, transport http.RoundTripper, hosts []string, options string, upload Request) error {
	const path = "/v1/keyspaces/" + Keyspace
	await := func(host string, q Request, done func(Response) bool) error {
		return awaitResponse(ctx, transport, host, q, done)
	}
	if err := await(hosts[0], Request{Method: http.MethodPut, Path: path, Body: []byte(options)}, nil); err != nil {
		return err
	}
	upload.Method, upload.Path = http.MethodPut, path+"/resolver"
	if err := await(hosts[0], upload, nil); err != nil {
		return err
	}
	loaded := func(r Response) bool {
		var status struct{ Loaded bool }
		return json.Unmarshal(r.Body, &status) == nil && status.Loaded
	}
	for i, host := range hosts {
		if err := await(host, Request{Method: http.MethodGet, Path: path + "/resolver"}, loaded); err != nil {
			return err
		}
		q := Request{Method: http.MethodPut, Path: fmt.Sprintf("/v1/kv/%s/setup%d", Keyspace, i), Body: []byte("{}")}
		if err := await(host, q, nil); err != nil {
			return err
		}
	}
	return nil
}

// CheckWritable checks that a client can read and then write through each host. The other clients
// must be paused or stopped, and each host must reach a quorum.
func (w *Workload) CheckWritable(ctx context.Context, hosts []string) {
	rounds := 1
	if w.opts.MayConflict() {
		rounds = resolveRounds
	}
	for _, host := range hosts {
		w.verifier.pinned = host
		last := Response{Detail: "the read returned no value"}
		for i := 0; i < rounds && last.outcome() != acknowledged; i++ {
			if s := w.awaitRead(ctx, false); s != nil && (!s.resolved() || w.opts.MayConflict()) {
				_, last = w.verifier.put(ctx, s, w.verifier.newChange(s.value, true))
			}
		}
		if last.outcome() != acknowledged {
			w.violation(Writable, "reading and then writing via %s failed: %v", host, last)
		}
	}
}

// resolveRounds limits the attempts to end a conflict. Repair can deliver another sibling between
// the read and the write, but not every time.
const resolveRounds = 3

// CheckOperation checks that a host accepts an operation without a context.
func (w *Workload) CheckOperation(ctx context.Context, host string) {
	w.verifier.pinned = host
	if r := w.verifier.post(ctx, noSnapshot()); r.outcome() != acknowledged {
		w.violation(Available, "an operation without a context via %s failed: %v", host, r)
	}
}

// await retries a read for a while, because a node may still be repairing a damaged table. It
// reports whether the read succeeded.
func (w *Workload) await(ctx context.Context, read func() bool) bool {
	for range 15 {
		if ok := read(); ok || !jobs.Pause(ctx, time.Second) {
			return ok
		}
	}
	w.violation(Available, "reads via %s keep failing", w.verifier.pinned)
	return false
}

func (w *Workload) awaitRead(ctx context.Context, converged bool) (s *snapshot) {
	w.await(ctx, func() bool {
		s = w.verifier.read(ctx, converged)
		return s != nil
	})
	return s
}

// CheckHeals is called when the network has healed. It checks that every host returns one value
// with all changes that have been acknowledged so far, within limit, and returns how long that took.
// The other clients may continue.
func (w *Workload) CheckHeals(ctx context.Context, hosts []string, limit time.Duration) time.Duration {
	began, b := w.opts.Elapsed(), w.ledger.bounds()
	for _, host := range hosts {
		w.verifier.pinned = host
		for {
			err := errors.New("the read returned no value")
			if s := w.verifier.read(ctx, false); s != nil && !s.resolved() {
				err = w.ledger.checkBounds(s.changes, b)
			}
			if err == nil {
				break
			}
			if w.opts.Elapsed()-began > limit || !jobs.Pause(ctx, 100*time.Millisecond) {
				w.violation(Heals, "%v after the network healed, via %s: %v", limit, host, err)
				return w.opts.Elapsed() - began
			}
		}
	}
	return w.opts.Elapsed() - began
}

// Verify checks that every host returns all acknowledged changes of the document, and reports
// whether all of them returned one value. Siblings are a violation unless Options.MayConflict
// permits them. The clients must have stopped and the replicas converged.
func (w *Workload) Verify(ctx context.Context, hosts []string) (merged bool) {
	merged = true
	for _, host := range hosts {
		w.verifier.pinned = host
		if s := w.awaitRead(ctx, true); s != nil && s.resolved() {
			if merged && !w.opts.MayConflict() {
				w.violation(Heals, "%s has siblings via %s after the faults have ended: %s", Key, host, s.conflict)
			}
			merged = false
		}
	}
	return merged
}

// Finish checks the final state. Reads and repair must stop creating versions, which it looks for
// once per interval. Every key must then have one exact value on every host, and accept an
// operation. Only if Options.MayConflict permits siblings may that take a write that resolves them.
func (w *Workload) Finish(ctx context.Context, hosts []string, interval time.Duration) {
	merged := w.awaitIdle(ctx, hosts, interval)
	for _, k := range slices.Concat(w.sideKeys[:]...) {
		w.finishSideKey(ctx, k, hosts)
	}
	for _, k := range w.sharedKeys {
		for _, host := range hosts {
			w.verifySharedKey(ctx, k, host)
		}
	}
	for i, k := range w.jobKeys {
		w.verifyJobKey(ctx, k, hosts[i%len(hosts)])
	}
	for _, k := range slices.Concat(w.editedKeys[:]...) {
		w.verifyEditedKey(ctx, k, hosts)
	}
	if !merged {
		if !w.canResolve() {
			return
		}
		w.CheckWritable(ctx, hosts[:1])
	}
	w.CheckOperation(ctx, hosts[len(hosts)-1])
	if w.opts.ContextLifetime > 0 { // Otherwise any context may be rejected.
		w.CheckWritable(ctx, hosts[:1])
	}
	jobs.Pause(ctx, interval) // Read and write quorums need not overlap.
	if !w.Verify(ctx, hosts) && w.opts.MayConflict() {
		w.violation(Writable, "reads still return siblings after a client resolved them")
	}
}

// canResolve reports whether a client may resolve siblings, and can expect its context to be accepted.
func (w *Workload) canResolve() bool { return w.opts.MayConflict() && w.opts.ContextLifetime > 0 }

// awaitIdle verifies the document until it gets no new versions, and returns the last result of Verify.
func (w *Workload) awaitIdle(ctx context.Context, hosts []string, interval time.Duration) (merged bool) {
	const maxRounds, wantQuiet = 10, 2
	counters := map[string]uint64{}
	for round, quiet := 0, 0; quiet < wantQuiet; round++ {
		if round == maxRounds {
			w.violation(CheckpointsStop, "the key still changes after %v without writes: %v", maxRounds*interval, counters)
			break
		}
		merged = w.Verify(ctx, hosts)
		jobs.Pause(ctx, interval)
		quiet++
		if !w.unchanged(ctx, hosts[0], counters) {
			quiet = 0
		}
	}
	return merged
}

// unchanged raises counters to the version vectors of all replicas and reports whether none rose.
func (w *Workload) unchanged(ctx context.Context, host string, counters map[string]uint64) bool {
	r := Request{Method: http.MethodGet, Path: "/v1/explain/" + Keyspace + "/" + Key}.Send(ctx, w.opts.Transport, host)
	var explanation struct {
		Replicas []struct{ Context map[string]uint64 }
	}
	same := json.Unmarshal(r.Body, &explanation) == nil && len(explanation.Replicas) > 0
	for _, replica := range explanation.Replicas {
		for actor, n := range replica.Context {
			if n > counters[actor] {
				counters[actor], same = n, false
			}
		}
	}
	return same
}
