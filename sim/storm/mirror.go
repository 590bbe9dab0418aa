package storm

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/sim/mirror"
	"dynamo/sim/plan"
)

// mirrorTimeout is how long a mirror may take to agree with reads once the replicas are equal.
const mirrorTimeout = 20 * time.Second

// drawsWatches reports whether a run has watches, as half of them do. The other half covers
// disks that keep no change log.
func drawsWatches(p plan.Plan) bool {
	return rand.New(rand.NewPCG(p.Seed, 0x776174)).IntN(2) == 0 && !p.Has(plan.LateBoot)
}

// startMirror starts a watcher that keeps reconnecting through random nodes, if the run has watches.
func (r *run) startMirror(ctx context.Context) (stop func()) {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6d6972))
	keyspace := r.workloads[rng.IntN(len(r.workloads))].keyspace
	if !drawsWatches(r.plan) || keyspace == user {
		return func() {}
	}
	r.mirror = &mirror.Mirror{Keyspace: keyspace}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for jobs.Pause(ctx, time.Duration(1+rng.IntN(800))*time.Millisecond) {
			ids := r.memberIDs()
			duration := time.Duration(rng.IntN(6000)) * time.Millisecond
			connected, disconnect := context.WithTimeout(ctx, duration)
			via, began := ids[rng.IntN(len(ids))], r.elapsed()
			err := r.mirror.Follow(connected, r.c.Node(via)) // every end leads to a reconnect
			// A read can notice the deadline before the context does.
			if connected.Err() == nil && r.elapsed()-began < duration {
				r.checkError(via, keyName{keyspace: keyspace}, began, err)
			}
			disconnect()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (r *run) checkMirror(ctx context.Context) {
	if r.mirror == nil {
		return
	}
	var differences []mirror.Difference
	var err error
	began := r.elapsed()
	hasTime := func() bool {
		if err == nil && slicesx.All(differences, lacksExpiry) {
			return r.elapsed()-began < mirrorTimeout+r.expiryDelay()
		}
		return r.elapsed()-began < mirrorTimeout
	}
	for attempt := 0; attempt < 3 || hasTime(); attempt++ {
		differences, err = r.mirror.Compare(ctx, r.c.Node(r.memberIDs()[0]))
		differences = slices.DeleteFunc(differences, r.showsLostWrite)
		if (err == nil && len(differences) == 0) || !jobs.Pause(ctx, time.Second) {
			break
		}
	}
	r.logf("the mirror of %s got %+v", r.mirror.Keyspace, r.mirror.Stats())
	if err != nil {
		r.violation("reads succeed on a healthy cluster", r.mirror.Keyspace, "%v", err)
	}
	for _, d := range differences {
		r.violation(mirror.Promise, r.mirror.Keyspace+"/"+d.Key, "%s", d)
	}
}

// lacksExpiry reports whether the mirror still has a value with a deadline, which a read no longer shows.
func lacksExpiry(d mirror.Difference) bool { return d.Event.ExpiresMs != 0 && d.Read.Expired }

// showsLostWrite reports whether the difference is due to a write that was lost when its
// coordinator crashed. That is allowed: like a read, an event can show a write before it is
// durable, and no later event retracts it. If the write was acknowledged, checkKeys reports the
// loss.
func (r *run) showsLostWrite(d mirror.Difference) bool {
	key := causal.NewTokenKey(r.cluster.Name, r.cluster.Secret)
	seen := func(token string) causal.Basis {
		t, _ := key.OpenToken(token, r.mirror.Keyspace, []byte(d.Key), r.opts.Now(), 1<<62) // a missing token has seen nothing
		return t.Seen
	}
	for _, dots := range seen(d.Event.Token).All().Unseen(seen(d.Read.Token).Context) {
		running := slices.ContainsFunc(r.memberIDs(), func(id string) bool {
			disk := r.c.Node(id).Disk().Identity()
			return disk.Node == dots.Actor.Node && disk.Incarnation == dots.Actor.Incarnation
		})
		if !running {
			r.logf("the mirror shows a write that a crash has lost: %s", d)
			return true
		}
	}
	return false
}
