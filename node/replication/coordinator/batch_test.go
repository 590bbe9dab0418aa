package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/storage/store"
)

// Each write of a batch needs W acknowledgements. Keys that a replica rejects go to a fallback.
func TestBatchWriteQuorum(t *testing.T) {
	const ms, keys = time.Millisecond, 40
	failed := fmt.Errorf("%w: input/output error", store.ErrFailed)
	for name, c := range map[string]struct {
		w                int
		localErr         error
		answers          map[string]fakeReply
		rejectKey, alive string
		buffered         bool
		earliest, latest time.Duration
		fails            bool
		// The expected numbers of objects sent to n3 and to the fallback n4.
		sent, sentToFallback int
	}{
		"all healthy": {w: 2, answers: map[string]fakeReply{"n2": {after: 9 * ms}, "n3": {after: 20 * ms}}, earliest: 9 * ms, latest: 9 * ms, sent: keys},
		"only the rejected key goes to the fallback": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}, "n4": {after: ms}}, rejectKey: "7",
			earliest: 3 * ms, latest: 99 * ms, sent: 40 + 40 + 20 + 10 + 5 + 3, sentToFallback: 1,
		},
		"one replica rejects all keys": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms, err: &problem.Error{Code: "disk_full"}}, "n4": {after: ms}},
			earliest: 5 * ms, latest: 9 * ms, sent: keys, sentToFallback: keys,
		},
		"one replica is unresponsive": {w: 2, answers: map[string]fakeReply{"n2": {after: ms}, "n4": {after: ms}}, earliest: 5 * ms, latest: 5 * ms, sent: keys, sentToFallback: keys},
		"one replica is unresponsive, W=3": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n4": {after: ms}}, earliest: time.Second, latest: 2 * time.Second, sent: keys, sentToFallback: keys,
		},
		"buffered": {w: 3, buffered: true, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms}}, earliest: 5 * ms, latest: 5 * ms, sent: keys},
		"a slow replica is not retried": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 3 * time.Second}}, alive: "n3", earliest: 3 * time.Second, latest: 3 * time.Second, sent: keys,
		},
		"two nodes are unresponsive":                             {w: 3, answers: map[string]fakeReply{"n2": {after: ms}}, earliest: 4 * time.Second, latest: 4 * time.Second, fails: true, sent: keys, sentToFallback: keys},
		"the local sync fails, and the fallback is unresponsive": {w: 3, localErr: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms}}, earliest: 4 * time.Second, latest: 4 * time.Second, fails: true, sent: keys, sentToFallback: keys},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeCluster{answers: c.answers, rejectKey: c.rejectKey, alive: c.alive}
				co := s.coordinator()
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
				defer cancel()
				batch := co.replicas.NewBatch(ctx)
				var writes []*replicas.Write
				for i := range keys {
					p := plan.Plan{List: []string{"n1", "n2", "n3", "n4"}, Owners: 3, W: c.w, Options: plan.Options{Sloppy: true}, Target: wire.Target{Key: fmt.Append(nil, i)}}
					if c.buffered {
						p.Keyspace.Durability = config.DurabilityBuffered
					}
					o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: uint64(i) + 1}, causal.Value{Bytes: p.Target.Key})
					w := batch.Add(&p)
					w.Start(wire.Apply{Target: p.Target, Object: causal.AppendObject(nil, o), Buffered: c.buffered}, nil)
					writes = append(writes, w)
				}
				began := time.Now()
				time.AfterFunc(5*ms, func() { batch.OnLocalSync(c.localErr) })
				batch.Flush()
				var errs []error
				for _, w := range writes {
					errs = append(errs, w.Wait())
				}
				if took := time.Since(began); took < c.earliest || took > c.latest {
					t.Errorf("answered after %v, want %v to %v", took, c.earliest, c.latest)
				}
				if slices.ContainsFunc(errs, func(err error) bool { return (err != nil) != c.fails }) {
					t.Errorf("errors %v, want some: %t", errs, c.fails)
				}
				for _, err := range errs {
					if e, ok := errors.AsType[*problem.Error](problems.AsError(err)); err != nil && (!ok || !e.MaybeStored) {
						t.Fatalf("%v does not say that the write may be stored", err)
					}
				}
				time.Sleep(5 * time.Second)
				co.Close()
				s.wg.Wait()
				s.mu.Lock()
				defer s.mu.Unlock()
				if c.buffered != (s.bufferedPuts["n2"] > 0) || s.bufferedPuts["n2"] > 1 || s.bufferedPuts["n3"] != s.bufferedPuts["n2"] {
					t.Errorf("unexpected counts of buffered messages: %v", s.bufferedPuts)
				}
				if len(s.applied["n2"]) < keys || len(s.applied["n3"]) != c.sent || len(s.applied["n4"]) != c.sentToFallback {
					t.Errorf("%d, %d and %d objects were sent, want %d and %d to n3 and n4", len(s.applied["n2"]), len(s.applied["n3"]), len(s.applied["n4"]), c.sent, c.sentToFallback)
				}
			})
		})
	}
}
