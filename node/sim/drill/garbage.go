package drill

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/causal"
	"dynamo/node/coordinator"
	"dynamo/node/sim"
)

// deleteNewKey leaves a tombstone on all replicas of a new key.
func (s *stage) deleteNewKey(ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	q := call{via: at[0], keyspace: notes, key: key, value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}}
	if q.token, err = s.write(ctx, q); err != nil {
		return err
	}
	q.value = ""
	_, err = s.write(ctx, q)
	return err
}

// expectKeys waits for d and checks the number of keys on each node, including tombstones.
func (s *stage) expectKeys(ctx context.Context, d time.Duration, want uint64) error {
	if err := s.wait(ctx, d); err != nil {
		return err
	}
	for _, id := range s.ids {
		if got := s.c.Node(id).Keys(); got != want {
			s.violatef("%s holds %d keys after %v, want %d", id, got, d, want)
		}
	}
	return nil
}

// tombstoneFromTheFuture stores a tombstone while the clock is far ahead. It must be
// kept for settle_after from the correction of the clock, and no longer.
func tombstoneFromTheFuture(s *stage, ctx context.Context) error {
	if err := s.wait(ctx, settleAfter); err != nil { // the uptime must not count
		return err
	}
	s.c.SetClock(s.ids[0], tenYears, 0)
	if err := s.deleteNewKey(ctx); err != nil {
		return err
	}
	s.c.SetClock(s.ids[0], 0, 0)
	if err := s.expectKeys(ctx, settleAfter-time.Second, 1); err != nil {
		return err
	}
	return s.expectKeys(ctx, settleAfter, 0)
}

// tombstoneBehindConflicts checks that a tombstone is collected even if it is preceded by more
// unmergeable keys than one round of garbage collection handles.
func tombstoneBehindConflicts(s *stage, ctx context.Context) error {
	const conflicts = 4200
	for _, value := range []string{"not JSON", "not JSON either"} {
		reqs := make([]coordinator.WriteRequest, conflicts)
		for i := range reqs {
			reqs[i] = coordinator.WriteRequest{Keyspace: baskets, Key: fmt.Append(nil, i), Value: causal.Value{Bytes: []byte(value)}}
		}
		if err := s.writeBatch(ctx, s.ids[0], reqs); err != nil {
			return err
		}
	}
	if err := s.deleteNewKey(ctx); err != nil {
		return err
	}
	return s.expectKeys(ctx, settleAfter+settleAfter/3, conflicts)
}

// withSingleCopies adds the keyspace baskets, without ancestors, and sets N to 1 in all keyspaces.
func withSingleCopies(o *sim.Options) {
	withBaskets(o)
	for i := range o.Config.Keyspaces {
		ks := &o.Config.Keyspaces[i]
		ks.N, ks.R, ks.W, ks.Ancestors = 1, 1, 1, false
	}
}
