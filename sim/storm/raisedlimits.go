package storm

import (
	"context"
	"math/rand/v2"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/mirror"
)

// raisesLimits reports whether the run ends with a rolling restart that raises the time limits.
func (r *run) raisesLimits() bool { return r.checksGC() && r.plan.Seed%4 == 0 }

// checkRaisedLimits deletes a key while some watchers are away, and restarts the nodes with longer limits, in a random
// order and at random intervals. After each restart, one watcher resumes through that node. Its cursor is within the
// new limits, but the tombstone may be gone. It must either learn of the delete or be reset.
func (r *run) checkRaisedLimits(ctx context.Context) error {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6c696d))
	ids := r.memberIDs()
	write := coordinator.WriteRequest{Keyspace: r.workloads[0].keyspace, Key: []byte("raised-limits"), Value: causal.Value{Bytes: []byte("{}")}}
	write.W = coordinator.QuorumAll
	if _, err := r.c.Node(ids[0]).Requests().Write(ctx, write); err != nil {
		return err
	}
	mirrors := make([]*mirror.Mirror, len(ids))
	for i, id := range ids {
		mirrors[i] = &mirror.Mirror{Keyspace: write.Keyspace}
		r.followBriefly(ctx, mirrors[i], id)
	}
	write.Value = causal.Value{Deleted: true}
	if _, err := r.c.Node(ids[0]).Requests().Write(ctx, write); err != nil {
		return err
	}

	r.c.ChangeLimits(func(l *config.Limits) { l.ContextLifetime, l.SettleAfter = time.Hour, 2*time.Hour })
	// In most runs, the tombstone is collected before the last restart.
	longestPause := 3 * r.limits.SettleAfter / time.Duration(len(ids))
	for _, i := range rng.Perm(len(ids)) {
		if err := r.sleep(ctx, time.Duration(rng.Int64N(int64(longestPause)))); err != nil {
			return err
		}
		if err := r.c.Stop(ctx, ids[i]); err != nil {
			return err
		}
		if err := r.c.Start(ctx, ids[i]); err != nil {
			return err
		}
		r.followBriefly(ctx, mirrors[i], ids[i])
		if err := r.compareResumed(ctx, mirrors[i], ids[i], string(write.Key)); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) followBriefly(ctx context.Context, m *mirror.Mirror, via string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = m.Follow(ctx, r.c.Node(via)) // the mirror's contents and counts show the result
}

func (r *run) compareResumed(ctx context.Context, m *mirror.Mirror, via, key string) error {
	r.logf("%s has raised its limits, and a watcher through it got %+v", via, m.Stats())
	if m.Stats().Resets > 0 {
		return nil
	}
	differences, err := m.Compare(ctx, r.c.Node(via))
	for _, d := range differences {
		if d.Key == key {
			r.violation(mirror.Promise, m.Keyspace+"/"+key, "after the limits were raised, %s", d)
		}
	}
	return err
}
