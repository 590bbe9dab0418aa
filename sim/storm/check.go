package storm

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/node/storage/store"
	"dynamo/sim/history"
)

func (r *run) rule(keyspace string) history.Rule {
	if keyspace == newest && r.plan.Skewed() {
		return history.Written
	}
	return r.workload(keyspace).rule
}

// check ends all faults and checks the final state against the histories.
func (r *run) check(ctx context.Context) error {
	if err := r.finishAwayFaults(ctx); err != nil {
		return err
	}
	r.logf("all faults end")
	r.faultsEnded.Store(int64(r.elapsed()))
	if err := r.converge(ctx); err != nil {
		return err
	}
	if err := r.fixResolvers(ctx); err != nil {
		return err
	}
	if err := r.finishVariableWrites(ctx); err != nil {
		return err
	}
	if r.dropped.begun > 0 {
		r.recreateFleeting(ctx, rand.New(rand.NewPCG(r.plan.Seed, 1)), 0)
	}
	// Wait until requests in flight have timed out and values have expired.
	if err := r.sleepUntil(ctx, r.elapsed()+r.limits.MaxTimeout+r.timeToExpire()); err != nil {
		return err
	}
	if err := r.converge(ctx); err != nil {
		return err
	}
	r.watcher.End()
	r.watcher.Scan()
	if r.dropped.begun > 0 {
		if reason := r.watcher.Leftovers(fleeting); reason != "" {
			r.violation("dropped keyspaces leave no data", fleeting, "%s", reason)
		}
	}
	r.checkMirror(ctx)
	before := r.checkKeys(ctx)
	if r.checksGC() {
		if r.orders != nil {
			r.markUnmergedOrders(ctx)
		}
		if err := r.awaitGC(ctx); err != nil {
			return err
		}
		after := r.checkKeys(ctx)
		for _, k := range r.recorder.names() {
			if before[k] != after[k] {
				r.violation("garbage collection changes no value", k.String(), "reads returned %s before and %s after", before[k].shown, after[k].shown)
			}
		}
	}
	if err := r.verifyVariables(ctx); err != nil {
		return err
	}
	if r.plan.MajorityClocksCorrect() { // otherwise the cluster time may be unstable and expire contexts at once
		r.checkPreconditions(ctx)
	}
	if r.orders != nil {
		r.orders.Finish(ctx, r.memberIDs(), 500*time.Millisecond)
	}
	if r.conditions != nil {
		r.conditions.Finish(ctx)
	}
	r.checkMirror(ctx)
	r.attachTimelines(ctx)
	return ctx.Err()
}

// readResult is the result on which all final reads of a key must agree.
type readResult struct {
	shown string
	found bool
}

// checkKeys checks all keys and returns the results of those that could be read.
func (r *run) checkKeys(ctx context.Context) map[keyName]readResult {
	results := map[keyName]readResult{}
	for _, k := range r.recorder.names() {
		v, err := r.checkKey(ctx, k)
		if err != nil {
			r.violation("reads succeed on a healthy cluster", k.String(), "%v", err)
			continue
		}
		results[k] = v
	}
	r.checkLists(ctx, results)
	r.checkScans(ctx)
	r.checkSamples(ctx)
	return results
}

// maxTimelines limits the key timelines in a report.
const maxTimelines = 5

// attachTimelines adds a timeline to the first violation of each key, up to maxTimelines.
func (r *run) attachTimelines(ctx context.Context) {
	attached := map[string]bool{}
	for i := range r.report.Violations {
		v := &r.report.Violations[i]
		if keyspace, key, ok := strings.Cut(v.Key, "/"); ok && !attached[v.Key] && len(attached) < maxTimelines {
			attached[v.Key] = true
			v.Story = r.timeline(ctx, keyName{keyspace, key})
		}
	}
}

// checkKey reads a key with the default quorum and through each replica with R=1, and checks the
// results.
func (r *run) checkKey(ctx context.Context, k keyName) (out readResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	ids := r.memberIDs()
	e, err := r.explain(ctx, k)
	if err != nil {
		return out, err
	}
	if slices.ContainsFunc(e.Replicas, func(c schema.ExplainReplica) bool { return content(c) != content(e.Replicas[0]) }) {
		// Garbage collection updates the replicas one at a time, so try again.
		if err := r.sleepUntil(ctx, r.elapsed()+time.Second); err != nil {
			return out, err
		}
		if e, err = r.explain(ctx, k); err != nil {
			return out, err
		}
	}
	r.compareReplicas(k, e)
	operations := r.effectiveHistory(k)
	type readPath struct {
		node string
		r    coordinator.Quorum
	}
	paths := []readPath{{ids[len(operations)%len(ids)], 0}}
	for _, c := range e.Replicas {
		if c.HintFor == "" {
			paths = append(paths, readPath{c.Node, 1})
		}
	}
	if k.keyspace == user {
		for _, id := range ids {
			paths = append(paths, readPath{id, 0})
		}
	}
	for i, v := range paths {
		a, err := r.readVia(ctx, k, v.node, v.r)
		if err != nil {
			return out, err
		}
		now := readResult{fingerprint(a), a.Found()}
		if i > 0 && out != now {
			r.violation("all nodes return the same value", k.String(), "%s shows %s, another showed %s", v.node, now.shown, out.shown)
		}
		out = now
		final := r.checkRead(k, a)
		r.checkExpired(k, a)
		unmerged := k.keyspace == baskets && a.ResolverError == "history_missing" && r.mayConflict(baskets)
		if unmerged {
			r.watcher.MarkUnmergeable(k.keyspace, k.key)
		}
		if r.workload(k.keyspace).resolver != "" && k.keyspace != user && len(a.Siblings) > 0 && !unmerged {
			r.violation("clients never see a conflict", k.String(), "%s shows %d siblings: %s", v.node, len(a.Siblings), a.ResolverError)
		}
		if k.keyspace == user && i == 0 {
			if err := r.checkMerge(ctx, k, a, v.node, ids[(len(operations)+1)%len(ids)]); err != nil {
				return out, err
			}
		}
		verdict, wrong := history.Judge(r.rule(k.keyspace), operations, final)
		// A removed element is still visible in an unmerged sibling, or after a two-way merge.
		mayReturn := unmerged || r.ancestorsIncomplete
		if k.keyspace != baskets {
			mayReturn = r.watcher.PartlySuperseded(k.keyspace, k.key)
		}
		for _, w := range wrong {
			if promise := history.Promise(w); promise != history.NoResurrection || !mayReturn {
				r.violation(promise, k.String(), "%s: %s", v.node, w)
			}
		}
		r.addVerified(k, len(verdict.Required))
	}
	return out, nil
}

// explain returns the state of all replicas of a key. It retries after a corrupt block, whose
// discovery triggers a repair.
func (r *run) explain(ctx context.Context, k keyName) (schema.Explanation, error) {
	began := r.elapsed()
	for {
		e, err := r.c.Node(r.memberIDs()[0]).Requests().Explain(ctx, k.keyspace, []byte(k.key))
		bad := func(c schema.ExplainReplica) bool { return strings.Contains(c.Error, store.ErrCorrupt.Error()) }
		if err != nil || !slices.ContainsFunc(e.Replicas, bad) || r.elapsed()-began > repairTimeout || !jobs.Pause(ctx, time.Second) {
			return e, err
		}
	}
}

func (r *run) addVerified(k keyName, n int) {
	w := r.report.Workloads[k.keyspace]
	w.Verified += n
	r.report.Workloads[k.keyspace] = w
}

// repairTimeout is how long a node may take to repair a record in a damaged table.
const repairTimeout = 15 * time.Second

// resolverFetchTimeout is how long a node may take to fetch a missing resolver.
const resolverFetchTimeout = 30 * time.Second

// readVia reads a key through a node. A wiped node fetches a resolver on first use and returns
// siblings meanwhile, so readVia retries for up to resolverFetchTimeout.
func (r *run) readVia(ctx context.Context, k keyName, id string, quorum coordinator.Quorum) (coordinator.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, resolverFetchTimeout)
	defer cancel()
	for {
		a, err := r.c.Node(id).Requests().Get(ctx, coordinator.ReadRequest{
			Keyspace: k.keyspace, Key: []byte(k.key), Options: coordinator.Options{R: quorum},
		})
		if err != nil {
			return a, fmt.Errorf("read via %s: %w", id, err)
		}
		if a.ResolverError != conflict.CodePending || !jobs.Pause(ctx, 200*time.Millisecond) {
			return a, nil
		}
	}
}

// checkLists checks that listings contain exactly the keys that reads find. It uses small pages.
func (r *run) checkLists(ctx context.Context, results map[keyName]readResult) {
	for i, w := range r.workloads {
		if w.keyspace == orders {
			continue // Package oracle tracks its keys.
		}
		at := r.memberIDs()[i%len(r.memberIDs())]
		listed, err := r.list(ctx, at, w.keyspace)
		if err != nil {
			r.violation("reads succeed on a healthy cluster", w.keyspace, "a listing via %s: %v", at, err)
			continue
		}
		for _, k := range r.recorder.names() {
			if k.keyspace != w.keyspace {
				continue
			}
			if v, ok := results[k]; ok && v.found != listed[k.key] {
				r.violation("listings agree with reads", k.String(), "via %s: listed %t, found %t", at, listed[k.key], v.found)
			}
			delete(listed, k.key)
		}
		for key := range listed {
			r.violation("listings agree with reads", keyName{w.keyspace, key}.String(), "via %s: no client wrote it", at)
		}
	}
}

func (r *run) list(ctx context.Context, id, keyspace string) (map[string]bool, error) {
	out := map[string]bool{}
	q := listing.Request{Keyspace: keyspace, Limit: 23}
	for {
		page, err := r.c.Node(id).Requests().List(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, e := range page.Entries {
			if out[string(e.Key)] {
				return nil, fmt.Errorf("%q is listed twice", e.Key)
			}
			out[string(e.Key)] = true
		}
		q.After = page.Next
		if page.Next == nil {
			return out, nil
		}
	}
}

// compareReplicas checks that the primaries are identical and that equal dots have equal bytes.
func (r *run) compareReplicas(k keyName, e schema.Explanation) {
	versions := map[string]string{}
	for i, c := range e.Replicas {
		switch {
		case c.Error != "":
			r.violation("reads succeed on a healthy cluster", k.String(), "%s: %s", c.Node, c.Error)
			continue
		case c.HintFor != "":
			r.violation("hints are delivered", k.String(), "%s still keeps a hint for %s", c.Node, c.HintFor)
			continue
		}
		if first := e.Replicas[0]; i > 0 && content(c) != content(first) {
			r.violation("replicas become equal", k.String(), "%s holds %s, %s holds %s", first.Node, content(first), c.Node, content(c))
		}
		for _, v := range c.Versions {
			id, bytes := fmt.Sprint(v.Dots), fmt.Sprint(v.SHA256, v.Deleted, v.ContentType)
			if was, ok := versions[id]; ok && was != bytes {
				r.violation("a dot stands for one value", k.String(), "%s is %s and %s", id, was, bytes)
			}
			versions[id] = bytes
		}
	}
}

func content(c schema.ExplainReplica) string {
	b, err := json.Marshal([]any{c.Context, c.Versions})
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// timeline returns a key's operations and replica states, interleaved with the faults.
func (r *run) timeline(ctx context.Context, k keyName) []string {
	lines := slices.Clone(r.log.steps)
	for _, o := range r.recorder.history(k) {
		lines = append(lines, o.String())
	}
	lines = append(lines, r.watcher.Observations(k.keyspace, k.key)...)
	slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:min(9, len(a))], b[:min(9, len(b))]) })
	e, err := r.explain(ctx, k)
	if err != nil {
		return append(lines, "explain: "+err.Error())
	}
	for _, c := range e.Replicas {
		lines = append(lines, fmt.Sprintf("final state: %s %s holds %s", c.Role, c.Node, content(c)))
	}
	return lines
}
