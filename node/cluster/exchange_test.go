package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// A change is visible on all reachable nodes when the call returns.
func TestChangeIsBroadcast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, f := newHub(), clusterFile(3)
		var states []*State
		for i := range 3 {
			states = append(states, h.open(t, fmt.Sprintf("n%d", i+1), f, &disk{}, &logs{}))
		}
		start := time.Now()
		if _, err := states[0].PutKeyspace(t.Context(), keyspace("carts")); err != nil {
			t.Fatal(err)
		}
		for _, s := range states[1:] {
			if _, ok := s.View().Keyspace("carts"); !ok {
				t.Errorf("%s does not have the keyspace", s.opts.Self)
			}
		}
		if d := time.Since(start); d > 0 {
			t.Errorf("the broadcast took %v, want 0", d)
		}
		for _, s := range states {
			_ = s.Close()
		}
	})
}

// After a network partition, changes propagate in both directions.
func TestPartitionedNodeCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, f := newHub(), clusterFile(3)
		var disks [3]disk
		var states [3]*State
		for i := range 3 {
			states[i] = h.open(t, fmt.Sprintf("n%d", i+1), f, &disks[i], &logs{})
		}
		ctx := t.Context()
		put := func(i int, name string) {
			t.Helper()
			_, err := states[i].PutKeyspace(ctx, keyspace(name))
			assert.OK(t, err)
		}
		put(0, "old")
		h.setUnreachable("n3", true)
		put(0, "carts")
		assert.OK(t, states[1].DropKeyspace(ctx, "old"))
		_, err := states[1].Bind(ctx, Binding{Keyspace: "carts", SHA256: [32]byte{1}})
		assert.OK(t, err)
		put(2, "island")
		if _, ok := states[2].View().Keyspace("carts"); ok {
			t.Fatal("n3 was not partitioned")
		}
		h.setUnreachable("n3", false)
		advanceTime(5 * syncInterval) // virtual time
		synctest.Wait()
		want := states[0].View()
		for _, s := range states {
			v := s.View()
			if v.Digest != want.Digest {
				t.Errorf("%s differs", s.opts.Self)
			}
			_, carts := v.Keyspace("carts")
			_, island := v.Keyspace("island")
			_, old := v.Keyspace("old")
			_, bound := v.Active("carts")
			if !carts || !island || old || !bound || len(v.DroppedIDs()) != 1 {
				t.Errorf("%s: %v %v %v %v", s.opts.Self, carts, island, old, bound)
			}
		}
		// A node that was down during the changes catches up after a restart.
		assert.OK(t, states[2].Close())
		assert.OK(t, states[0].DropKeyspace(ctx, "carts"))
		put(0, "carts")
		states[2] = h.open(t, "n3", f, &disks[2], &logs{})
		advanceTime(5 * syncInterval)
		synctest.Wait()
		v := states[2].View()
		if k, _ := v.Keyspace("carts"); v.Digest != states[0].View().Digest || k.Generation != 2 {
			t.Error("n3 did not catch up")
		}
		for _, s := range states {
			assert.OK(t, s.Close())
		}
	})
}

// Only a differing digest from a known member triggers an exchange.
func TestGossipedDigestLeadsToExchange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, f := newHub(), clusterFile(2)
		a, b := h.open(t, "n1", f, &disk{}, &logs{}), h.open(t, "n2", f, &disk{}, &logs{})
		h.setUnreachable("n2", true)
		if _, err := a.PutKeyspace(t.Context(), Keyspace{Name: "x", N: 1, R: 1, W: 1, MaxValueBytes: 1}); err != nil {
			t.Fatal(err)
		}
		h.setUnreachable("n2", false)
		synctest.Wait()
		calls := func() int { h.mu.Lock(); defer h.mu.Unlock(); return h.mu.calls }
		before := calls()
		b.onGossipDigest("n1", b.View().Digest)
		b.onGossipDigest("n9", [32]byte{1})
		b.onGossipDigest("n2", [32]byte{1})
		synctest.Wait()
		if calls() != before {
			t.Error("unexpected exchange")
		}
		b.onGossipDigest("n1", a.View().Digest)
		synctest.Wait()
		if b.View().Digest != a.View().Digest || calls() != before+1 {
			t.Errorf("%d exchanges", calls()-before)
		}
		_, _ = a.Close(), b.Close()
	})
}

func TestReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHub()
		o := h.options("n1", clusterFile(3), &disk{}, &logs{})
		s, err := Open(o)
		assert.OK(t, err)
		defer s.Close()
		e := o.Gossip.(*fakeGossip).events
		is := func(want bool, when string) {
			t.Helper()
			if s.Reachable("n2") != want {
				t.Errorf("%s: reachable is %v", when, !want)
			}
		}
		if !s.Reachable("n1") || s.Reachable("n9") {
			t.Error("want self reachable and a non-member unreachable")
		}
		is(true, "before any gossip")
		s.Observe("n2", ErrOverdue)
		is(true, "one slow answer")
		s.Observe("n2", nil)
		advanceTime(minSilence)
		s.Observe("n2", ErrOverdue)
		s.Observe("n2", context.DeadlineExceeded)
		is(true, "one timeout and an expired request deadline")
		s.Observe("n2", ErrOverdue)
		is(false, "two consecutive timeouts")
		s.Observe("n2", nil)
		s.Observe("n2", ErrOverdue)
		s.Observe("n2", ErrOverdue)
		is(true, "timeouts right after a response")
		s.Observe("n2", fmt.Errorf("wrapped: %w", errPartitioned))
		is(false, "no connection")
		advanceTime(suspicionWithoutProbe)
		is(true, "after the suspicion expires")
		s.Observe("n2", nil)
		is(true, "an answer")
		advanceTime(2 * responseTrustPeriod)
		e.Down("n2")
		is(false, "down")
		s.Observe("n2", nil)
		is(true, "down, but it has answered")
		s.Observe("n2", errPartitioned)
		is(false, "down, and the last request failed")
		s.Observe("n2", nil)
		advanceTime(responseTrustPeriod)
		is(false, "down, and the answer is old")
		s.Observe("n2", errPartitioned)
		e.Up("n2")
		is(true, "without probes, up clears failures")
		if !s.Reachable("n3") {
			t.Error("n3 was affected by another node's failures")
		}
	})
}

// A suspect member stays unreachable until it answers a probe, regardless of gossip. Probes start
// immediately, run one at a time with backoff, and stop when the member recovers.
func TestProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHub()
		o := h.options("n1", clusterFile(3), &disk{}, &logs{})
		var mu sync.Mutex
		probes, back, hangs := 0, false, false
		o.Probe = func(ctx context.Context, node string) error {
			mu.Lock()
			probes++
			up, wait := back, hangs
			mu.Unlock()
			if node != "n2" {
				t.Errorf("probe of %s, want %s", node, "n2")
			}
			if wait {
				<-ctx.Done()
			}
			if up {
				return nil
			}
			return errPartitioned
		}
		s, err := Open(o)
		assert.OK(t, err)
		defer s.Close()
		set := func(up, hang bool) (before int) {
			mu.Lock()
			defer mu.Unlock()
			back, hangs = up, hang
			return probes
		}
		e := o.Gossip.(*fakeGossip).events
		s.Observe("n2", errPartitioned)
		advanceTime(10 * time.Second)
		if n := set(false, false); n < 20 || n > 40 {
			t.Errorf("got %d probes in 10s, want 20 to 40", n)
		}
		e.Up("n2")
		if s.Reachable("n2") {
			t.Error("gossip cleared a suspicion without a probe")
		}
		before := set(false, true)
		advanceTime(10 * time.Second)
		if n := set(true, false) - before; n < 8 || n > 13 {
			t.Errorf("got %d hanging probes in 10s, want 8 to 13", n)
		}
		advanceTime(probeBaseTimeout + 2*maxProbeBackoff)
		if !s.Reachable("n2") {
			t.Error("recovered member is still unreachable")
		}
		before = set(true, false)
		advanceTime(time.Minute)
		if n := set(true, false); n != before {
			t.Errorf("%d probes of a healthy member", n-before)
		}
		e.Down("n2")
		advanceTime(10 * time.Second)
		if !s.Reachable("n2") {
			t.Error("a response did not override gossip")
		}
	})
}

// An unresponsive member delays a change by at most a second, and does not delay Close.
func TestUnresponsiveMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHub()
		o := h.options("n1", clusterFile(3), &disk{}, &logs{})
		o.Exchange = unresponsiveExchange
		s, err := Open(o)
		assert.OK(t, err)
		start := time.Now()
		if _, err := s.PutKeyspace(t.Context(), keyspace("carts")); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d != exchangeTimeout {
			t.Errorf("waited %v, want %v", d, exchangeTimeout)
		}
		start = time.Now()
		if err := errors.Join(s.Close(), s.Close()); err != nil || time.Since(start) != 0 {
			t.Errorf("Close: %v after %v; want nil, 0", err, time.Since(start))
		}
	})
}

// Concurrent changes converge without loss, even while a node restarts.
func TestConcurrentChangesConverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, f := newHub(), clusterFile(3)
		var disks [3]disk
		var states [3]*State
		var wg sync.WaitGroup
		for i := range 3 {
			id := fmt.Sprintf("n%d", i+1)
			states[i] = h.open(t, id, f, &disks[i], &logs{})
			wg.Go(func() {
				for j := range 8 {
					if i == 2 && j == 4 {
						_ = states[i].Close()
						states[i] = h.open(t, id, f, &disks[i], &logs{})
					}
					if _, err := states[i].PutKeyspace(t.Context(), keyspace(fmt.Sprintf("k%d-%d", i, j))); err != nil {
						t.Error(err)
					}
					if err := states[i].RecordBoot(Identity{Node: id, Disk: [16]byte{byte(i)}, Boot: uint64(j + 1)}, 0); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		advanceTime(10 * syncInterval)
		synctest.Wait()
		for _, s := range states {
			v := s.View()
			if v.Digest != states[0].View().Digest || len(v.Keyspaces()) != 25 {
				t.Errorf("%s: %d keyspaces", s.opts.Self, len(v.Keyspaces()))
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
