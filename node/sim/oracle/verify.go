package oracle

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"dynamo/node/jobs"
)

// Setup creates the keyspace with the given JSON options, uploads Rules, and waits until each host
// accepts a write. All members must be up, because the first write activates the storage format.
func Setup(ctx context.Context, transport http.RoundTripper, hosts []string, options string) error {
	const path = "/v1/keyspaces/" + Keyspace
	await := func(host string, q Request, done func(Response) bool) error {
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
	if err := await(hosts[0], Request{Method: http.MethodPut, Path: path, Body: []byte(options)}, nil); err != nil {
		return err
	}
	if err := await(hosts[0], Request{Method: http.MethodPut, Path: path + "/resolver", Body: []byte(Rules)}, nil); err != nil {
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
	for _, host := range hosts {
		w.verifier.pinned = host
		// Repair can deliver another sibling between the read and the write, but not every time.
		const rounds = 3
		last := Response{Detail: "the read failed"}
		for i := 0; i < rounds && last.outcome() != acknowledged; i++ {
			if s := w.awaitRead(ctx, false); s != nil {
				_, last = w.verifier.put(ctx, s, w.verifier.newChange(s.value, true))
			}
		}
		if last.outcome() != acknowledged {
			w.violation(Writable, "%d rounds of reading and writing via %s failed: %v", rounds, host, last)
		}
	}
}

// CheckOperation checks that a host accepts an operation without a context.
func (w *Workload) CheckOperation(ctx context.Context, host string) {
	w.verifier.pinned = host
	if r := w.verifier.post(ctx, &snapshot{}); r.outcome() != acknowledged {
		w.violation(Available, "an operation without a context via %s failed: %v", host, r)
	}
}

// awaitRead retries a read for a while, because a node may still be repairing a damaged table.
func (w *Workload) awaitRead(ctx context.Context, converged bool) *snapshot {
	for range 15 {
		if s := w.verifier.read(ctx, converged); s != nil || !jobs.Pause(ctx, time.Second) {
			return s
		}
	}
	w.violation(Available, "reads via %s keep failing", w.verifier.pinned)
	return nil
}

// Verify checks that every host returns all acknowledged changes, and reports whether all of them
// returned one value instead of siblings. The clients must have stopped and the replicas converged.
func (w *Workload) Verify(ctx context.Context, hosts []string) (merged bool) {
	merged = true
	for _, host := range hosts {
		w.verifier.pinned = host
		if s := w.awaitRead(ctx, true); s != nil && s.resolved {
			merged = false
		}
	}
	return merged
}

// Finish is Verify followed by the checks of an idle key: reads and repair stop creating versions,
// and one write resolves any siblings that are left. It looks for new versions once per interval.
func (w *Workload) Finish(ctx context.Context, hosts []string, interval time.Duration) {
	const maxRounds, wantQuiet = 10, 2
	counters := map[string]uint64{}
	for round, quiet := 0, 0; quiet < wantQuiet; round++ {
		if round == maxRounds {
			w.violation(CheckpointsStop, "the key still changes after %v without writes: %v", maxRounds*interval, counters)
			break
		}
		w.Verify(ctx, hosts)
		jobs.Pause(ctx, interval)
		if quiet++; !w.unchanged(ctx, hosts[0], counters) {
			quiet = 0
		}
	}
	if w.opts.ContextLifetime == 0 {
		return // Any write may be rejected.
	}
	w.CheckWritable(ctx, hosts[:1])
	if !w.Verify(ctx, hosts) {
		w.violation(Writable, "reads still return siblings after a client resolved them")
	}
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
