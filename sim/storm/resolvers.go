package storm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dynamo/node/assembly"
	"dynamo/node/schema"
	"dynamo/sim/admin"
	"dynamo/sim/plan"
	"dynamo/sim/rigged"
	"dynamo/sim/variable"
)

// resolverChanges tracks the goroutines that change resolvers during a run. It is owned by the
// goroutine of Run. The changes stop when ctx is done.
type resolverChanges struct {
	wg  *sync.WaitGroup
	ctx context.Context
	// broken holds the keyspaces that may have had a failing or unlawful version.
	broken map[string]bool
}

func newResolverChanges(ctx context.Context, wg *sync.WaitGroup) resolverChanges {
	return resolverChanges{wg: wg, ctx: ctx, broken: map[string]bool{}}
}

// A resolver version is numbered by the index of its fault. These offsets distinguish the correct
// versions that are uploaded when a fault ends and when the run ends.
const (
	fixVersionOffset   = 100
	finalVersionOffset = 200
)

// startResolverChange applies resolver fault i in the background.
func (r *run) startResolverChange(i int) {
	f, a := r.plan.Faults[i], r.newAdmin(i)
	r.noteResolverChange(a.Keyspace)
	r.resolvers.wg.Go(func() {
		switch f.Kind {
		case plan.Unlawful:
			a.BindUnlawful(r.resolvers.ctx)
		case plan.Failing:
			a.BindFailing(r.resolvers.ctx, f.Percent)
		default:
			a.Upgrade(r.resolvers.ctx, f.Percent)
		}
	})
	if f.Kind != plan.Upgrade {
		r.resolvers.broken[a.Keyspace] = true
		r.noteBrokenResolver(a.Keyspace)
	}
}

// startResolverFix activates a correct version in the background, to end fault i.
func (r *run) startResolverFix(i int) {
	a := r.newAdmin(i)
	a.Number += fixVersionOffset
	r.resolvers.wg.Go(func() { a.FixResolver(r.resolvers.ctx) })
}

// resolverTargets returns the workloads, and the merge rules of package variable as another one.
func (r *run) resolverTargets() []workload {
	if r.variables == nil {
		return r.workloads
	}
	return append(slices.Clone(r.workloads), workload{keyspace: variable.Rules, resolver: "json-merge"})
}

// newAdmin returns the administrator for resolver fault i.
func (r *run) newAdmin(i int) *admin.Admin {
	f := r.plan.Faults[i]
	var of []workload
	for _, w := range r.resolverTargets() {
		hasOwnResolver := w.keyspace == user || (w.keyspace == orders && r.usesMerge3())
		if w.resolver != "" && !hasOwnResolver && (f.Kind == plan.Unlawful) == (w.keyspace == lawless) {
			of = append(of, w)
		}
	}
	w := of[f.Percent%len(of)]
	module, _ := r.opts.Builtins(w.resolver)
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x72657300+uint64(i)))
	return &admin.Admin{
		Keyspace: w.keyspace, Module: module, Config: w.resolverConfig(), Number: i, Rand: rng, Note: r.logf,
		Violation: func(promise, detail string) { r.violation(promise, w.keyspace, "%s", detail) },
		Node: func() *assembly.Node {
			ids := r.memberIDs()
			if n := r.c.Node(ids[rng.IntN(len(ids))]); n != nil && isReady(n) {
				return n
			}
			return nil
		},
	}
}

// fixResolvers activates a correct version in each broken keyspace and waits until all nodes use
// it. All other faults must have ended.
func (r *run) fixResolvers(ctx context.Context) error {
	for i, w := range r.resolverTargets() {
		if !r.resolvers.broken[w.keyspace] {
			continue
		}
		module, _ := r.opts.Builtins(w.resolver)
		u := schema.Upload{Module: rigged.Version(module, finalVersionOffset+i), Config: w.resolverConfig(), Check: schema.CheckStrict}
		up, err := r.c.Node(r.memberIDs()[i%len(r.memberIDs())]).Resolvers().Upload(ctx, w.keyspace, u)
		r.logf("upload the final resolver of %s: %v", w.keyspace, err)
		reason := fmt.Sprint(err)
		for until := r.elapsed() + resolverFetchTimeout; err == nil && reason != "" && r.elapsed() < until; {
			if err := r.sleepUntil(ctx, r.elapsed()+100*time.Millisecond); err != nil {
				return err
			}
			reason = r.pendingActivation(w.keyspace, up.SHA256)
		}
		if reason != "" {
			r.violation("a correct resolver replaces a faulty one", w.keyspace, "%s", reason)
		}
	}
	return nil
}

// pendingActivation describes a node that does not use the version yet, or returns "".
func (r *run) pendingActivation(keyspace, sha string) string {
	for _, id := range r.memberIDs() {
		n := r.c.Node(id)
		if n == nil {
			return id + " is down"
		}
		st, err := n.Resolvers().Status(keyspace)
		switch {
		case err != nil:
			return fmt.Sprintf("%s: %v", id, err)
		case st.Active == nil || st.Active.SHA256 != sha:
			return fmt.Sprintf("%s has another active version: %+v", id, slices.Clone(st.History))
		case !st.Loaded || st.Quarantine != nil:
			return fmt.Sprintf("%s does not use the resolver: loaded %t, %+v", id, st.Loaded, st.Quarantine)
		}
	}
	return ""
}
