package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Each write of a batch needs W acknowledgements. Keys that a replica rejects go to a fallback.
func TestBatchWriteQuorum(t *testing.T) {
	const ms, keys = time.Millisecond, 40
	failed := fmt.Errorf("%w: input/output error", store.ErrFailed)
	for name, c := range map[string]struct {
		w            int
		own          error
		answers      map[string]fakeReply
		odd, alive   string
		buffered     bool
		from, within time.Duration
		fails        bool
		// sent is how many objects n3 and the fallback n4 were sent.
		sent, stood int
	}{
		"all well": {w: 2, answers: map[string]fakeReply{"n2": {after: 9 * ms}, "n3": {after: 20 * ms}}, from: 9 * ms, within: 9 * ms, sent: keys},
		"one cannot take one key, which alone is sent elsewhere": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}, "n4": {after: ms}}, odd: "7",
			from: 3 * ms, within: 99 * ms, sent: 40 + 40 + 20 + 10 + 5 + 3, stood: 1,
		},
		"one takes nothing": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms, err: &problem.Error{Code: "disk_full"}}, "n4": {after: ms}},
			from: 5 * ms, within: 9 * ms, sent: keys, stood: keys,
		},
		"one is silent": {w: 2, answers: map[string]fakeReply{"n2": {after: ms}, "n4": {after: ms}}, from: 5 * ms, within: 5 * ms, sent: keys, stood: keys},
		"one is silent, and three are wanted": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n4": {after: ms}}, from: time.Second, within: 2 * time.Second, sent: keys, stood: keys,
		},
		"in memory": {w: 3, buffered: true, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms}}, from: 5 * ms, within: 5 * ms, sent: keys},
		"in memory, with one of a release that knows nothing of it": {
			w: 3, buffered: true, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms}}, odd: "release", from: 5 * ms, within: 5 * ms, sent: 2 * keys,
		},
		"one is slow, and not asked again": {
			w: 3, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 3 * time.Second}}, alive: "n3", from: 3 * time.Second, within: 3 * time.Second, sent: keys,
		},
		"two are silent": {w: 3, answers: map[string]fakeReply{"n2": {after: ms}}, from: 4 * time.Second, within: 4 * time.Second, fails: true, sent: keys, stood: keys},
		"the local sync fails, and the fallback is silent": {w: 3, own: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: ms}}, from: 4 * time.Second, within: 4 * time.Second, fails: true, sent: keys, stood: keys},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeCluster{answers: c.answers, odd: c.odd, alive: c.alive}
				co := s.coordinator()
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
				defer cancel()
				sender := co.newBatchSender(ctx)
				var writes []*quorumWrite
				for i := range keys {
					p := plan{list: []string{"n1", "n2", "n3", "n4"}, owners: 3, w: c.w, sloppy: true, target: wire.Target{Key: fmt.Append(nil, i)}}
					if c.buffered {
						p.keyspace.Durability = config.DurabilityBuffered
					}
					o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: uint64(i) + 1}, causal.Value{Bytes: p.target.Key})
					w := co.newWrite(ctx, &p, sender)
					w.expectLocalSync("")
					time.AfterFunc(5*ms, func() { w.onLocalSync(c.own) })
					w.start(0, wire.Apply{Target: p.target, Object: causal.AppendObject(nil, o), Buffered: c.buffered})
					writes = append(writes, w)
				}
				began := time.Now()
				sender.start()
				var errs []error
				for _, w := range writes {
					errs = append(errs, w.wait())
				}
				if took := time.Since(began); took < c.from || took > c.within {
					t.Errorf("answered after %v, want %v to %v", took, c.from, c.within)
				}
				if slices.ContainsFunc(errs, func(err error) bool { return (err != nil) != c.fails }) {
					t.Errorf("errors %v, want some: %t", errs, c.fails)
				}
				for _, err := range errs {
					if e, ok := errors.AsType[*problem.Error](AsError(err)); err != nil && (!ok || !e.MaybeStored) {
						t.Fatalf("%v does not say that the write may be stored", err)
					}
				}
				time.Sleep(5 * time.Second)
				co.Close()
				s.wg.Wait()
				s.mu.Lock()
				defer s.mu.Unlock()
				if c.buffered != (s.kept["n2"] > 0) || s.kept["n2"] > 1 || s.kept["n3"] != s.kept["n2"] {
					t.Errorf("%v messages asked for memory only", s.kept)
				}
				if len(s.applied["n2"]) < keys || len(s.applied["n3"]) != c.sent || len(s.applied["n4"]) != c.stood {
					t.Errorf("%d, %d and %d objects were sent, want %d and %d to n3 and n4", len(s.applied["n2"]), len(s.applied["n3"]), len(s.applied["n4"]), c.sent, c.stood)
				}
			})
		})
	}
}
