package storm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dynamo/node/assembly"
	"dynamo/node/base/jobs"
	"dynamo/node/schema"
	"dynamo/sim/history"
)

// dropTimes records when the keyspace fleeting was dropped and recreated, relative to the start of
// the run.
type dropTimes struct {
	// begun is when the drop was first requested, or 0 if it was not.
	begun time.Duration
	// known is when all nodes had the new generation, or 0 until then.
	known time.Duration
}

func (r *run) hasKeyspace(keyspace string) bool {
	return slices.ContainsFunc(r.workloads, func(w workload) bool { return w.keyspace == keyspace })
}

// createFleeting creates the keyspace fleeting through n.
func (r *run) createFleeting(ctx context.Context, n *assembly.Node) error {
	conflict, copies := "siblings", min(3, r.plan.Nodes)
	quorum := min(2, copies)
	_, _, err := n.Keyspaces().PutKeyspace(ctx, fleeting, schema.KeyspaceChange{N: &copies, R: &quorum, W: &quorum, Conflict: &conflict})
	return err
}

// anyRunningNode returns a running member, or nil.
func (r *run) anyRunningNode() *assembly.Node {
	for _, id := range r.memberIDs() {
		if n := r.c.Node(id); n != nil {
			return n
		}
	}
	return nil
}

// prepareKeyspaces does the setup that the cluster file does not cover.
func (r *run) prepareKeyspaces(ctx context.Context) error {
	if r.hasKeyspace(baskets) {
		r.awaitAncestors(ctx)
	}
	if drawsVariables(r.plan) {
		if err := r.prepareVariables(ctx); err != nil {
			return err
		}
	}
	if r.hasKeyspace(orders) {
		if err := r.prepareOrders(ctx); err != nil {
			return err
		}
	}
	if keyspace := drawConditions(r.plan); keyspace != "" {
		if err := r.prepareConditions(ctx, keyspace); err != nil {
			return err
		}
	}
	if !r.hasKeyspace(fleeting) {
		return nil
	}
	if err := r.createFleeting(ctx, r.anyRunningNode()); err != nil {
		return err
	}
	for range 600 {
		if r.commonGeneration(true) == 1 {
			return nil
		}
		if !jobs.Pause(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return errors.New("storm: a new keyspace did not reach all nodes within a minute")
}

// awaitAncestors waits until all nodes keep ancestors. If a member starts late, earlier writes have
// no ancestors, and ancestorsIncomplete is set.
func (r *run) awaitAncestors(ctx context.Context) {
	for _, id := range r.memberIDs() {
		n := r.c.Node(id)
		for range 50 {
			r.ancestorsIncomplete = n == nil || n.Keyspaces().EnableAncestors(ctx) != nil
			if !r.ancestorsIncomplete || n == nil || !jobs.Pause(ctx, 100*time.Millisecond) {
				break
			}
		}
		if r.ancestorsIncomplete {
			return
		}
	}
}

// scheduleRecreate drops and recreates the keyspace fleeting in the middle of the run, regardless
// of faults.
func (r *run) scheduleRecreate(ctx context.Context, wg *sync.WaitGroup) {
	if !r.hasKeyspace(fleeting) {
		return
	}
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x61646d69))
	at := time.Duration((0.2 + 0.6*rng.Float64()) * float64(r.plan.Length))
	pause := time.Duration(rng.IntN(2)) * time.Duration(rng.IntN(1500)) * time.Millisecond
	wg.Go(func() {
		for r.planTime() < at {
			if !jobs.Pause(ctx, max(at-r.planTime(), 100*time.Millisecond)) {
				return
			}
		}
		r.dropped.begun = r.elapsed()
		r.noteRecreation(true)
		r.recreateFleeting(ctx, rng, pause)
	})
}

// recreateFleeting retries the drop and creation until all nodes have the new generation or ctx is
// done.
func (r *run) recreateFleeting(ctx context.Context, rng *rand.Rand, pause time.Duration) {
	for r.dropped.known == 0 {
		ids := r.memberIDs()
		if n := r.c.Node(ids[rng.IntN(len(ids))]); n != nil && isReady(n) {
			r.recreateStep(ctx, n, pause)
		}
		// A node that is behind can learn of the new generation during its drop, and then drops that one too.
		if r.commonGeneration(false) > 1 {
			r.dropped.known = r.elapsed()
			r.noteRecreation(false)
			r.logf("all nodes have the recreated keyspace %s", fleeting)
		}
		if !jobs.Pause(ctx, 100*time.Millisecond) {
			return
		}
	}
}

// recreateStep drops or creates the keyspace, depending on the state that n reports.
func (r *run) recreateStep(ctx context.Context, n *assembly.Node, pause time.Duration) {
	now, err := n.Keyspaces().Keyspace(fleeting)
	switch {
	case err == nil && now.Generation > 1:
		return
	case err == nil:
		r.logf("drop %s: %v", fleeting, n.DropKeyspace(ctx, fleeting))
		if pause == 0 {
			r.logf("create %s: %v", fleeting, r.createFleeting(ctx, n))
		}
		jobs.Pause(ctx, pause)
	default:
		r.logf("create %s: %v", fleeting, r.createFleeting(ctx, n))
	}
}

// resize asks a ready node to change N of each keyspace. Failures are only logged, because the
// checks follow the cluster metadata.
func (r *run) resize(ctx context.Context, n int) {
	at := r.anyReadyNode()
	if at == nil {
		return
	}
	n = min(n, r.replicationFactor())
	r.watcher.Scan()
	var keyspaces []string
	for _, w := range r.workloads {
		if w.keyspace != fleeting {
			keyspaces = append(keyspaces, w.keyspace)
		}
	}
	if r.conditions != nil {
		keyspaces = append(keyspaces, drawConditions(r.plan))
	}
	if r.variables != nil {
		keyspaces = append(keyspaces, r.variables.Keyspaces()...)
	}
	r.members.requests.Go(func() {
		for _, keyspace := range keyspaces {
			ctx, cancel := context.WithTimeout(ctx, adminTimeout)
			_, _, err := at.Keyspaces().PutKeyspace(ctx, keyspace, schema.KeyspaceChange{N: &n})
			cancel()
			r.logf("resize %s to n=%d: %v", keyspace, n, err)
		}
	})
}

func isReady(n *assembly.Node) bool {
	select {
	case <-n.Ready():
		return true
	default:
		return false
	}
}

// commonGeneration returns the generation of the keyspace fleeting that all members have, or 0 if there is none.
// A stopped node counts as lacking it unless skipStopped is set.
func (r *run) commonGeneration(skipStopped bool) uint64 {
	var generation uint64
	for _, id := range r.memberIDs() {
		n := r.c.Node(id)
		if n == nil && skipStopped {
			continue
		}
		if n == nil {
			return 0
		}
		k, err := n.Keyspaces().Keyspace(fleeting)
		if err != nil || (generation != 0 && k.Generation != generation) {
			return 0
		}
		generation = k.Generation
	}
	return generation
}

// effectiveHistory returns a key's history, adjusted for a drop of its keyspace. Writes before the
// drop must be gone. Until all nodes have the new generation, a request may have gone to either
// generation, so such writes have an unknown outcome and such reads are omitted.
func (r *run) effectiveHistory(k keyName) []history.Operation {
	all := r.recorder.history(k)
	if k.keyspace != fleeting || r.dropped.begun == 0 {
		return all
	}
	var out []history.Operation
	for _, o := range all {
		before, unclear := o.At+o.Took < r.dropped.begun, r.dropped.known == 0 || o.At < r.dropped.known
		switch {
		case o.Kind == history.Get && (before || unclear):
			continue
		case before:
			o.Outcome, o.Answer = history.Refused, fmt.Sprintf("%s, and its keyspace was dropped", o.Answer)
		case unclear && o.Outcome == history.Acked:
			o.Outcome = history.Unknown
		}
		out = append(out, o)
	}
	return out
}
