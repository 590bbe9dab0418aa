package storm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
	"dynamo/sim/plan"
)

// The keyspaces of runs.
const (
	sets     = "sets"     // grow-only sets, merged by a resolver
	plain    = "plain"    // siblings, deletes with contexts, preconditions, large values
	newest   = "newest"   // last write wins
	carts    = "carts"    // the maximum count of each SKU, merged by a resolver
	counters = "counters" // PN-counters, merged by a resolver
	tagged   = "tagged"   // observed-remove sets, merged by a resolver
	baskets  = "baskets"  // sets with removals, merged with their common ancestor
	fleeting = "fleeting" // like plain, but dropped and recreated during the run
	sessions = "sessions" // like plain, with expiring values instead of deletes
	user     = "user"     // the samples of a user's resolver
	lawless  = "lawless"  // like sets, with a resolver that temporarily loses elements

	orders = oracle.Keyspace // one busy document under merge rules; package oracle has its clients and checks
)

// workload describes a keyspace, the clients' behaviour in it, and the rule for checking its
// histories.
type workload struct {
	keyspace string
	policy   config.Policy
	resolver string
	rule     history.Rule
	// values parses a stored body into the values that histories record.
	values func(body []byte) ([]string, error)
	step   func(c *client, ctx context.Context)
}

// drawWorkloads chooses the workloads of a run. Resolvers are expensive, so it picks one or at most
// two of sets, carts, counters and tagged.
func (r *run) drawWorkloads() []workload {
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x776f726b))
	out := []workload{
		{plain, config.PolicySiblings, "", history.Siblings, parsePadded, func(c *client, ctx context.Context) { c.workPlain(ctx, plain) }},
		{newest, config.PolicyLWW, "", history.Newest, parsePadded, (*client).workLWW},
	}
	merged := []workload{
		{sets, config.PolicyResolver, "set-union", history.Union, parseSet, func(c *client, ctx context.Context) { c.addElement(ctx, sets) }},
		{carts, config.PolicyResolver, "cart", history.Siblings, parseCart, (*client).workCart},
		{counters, config.PolicyResolver, "pn-counter", history.Counter, parseCounter, (*client).workCounter},
		{tagged, config.PolicyResolver, "or-set", history.Observed, parseORSet, (*client).workORSet},
	}
	for _, i := range rng.Perm(len(merged))[:1+rng.IntN(3)/2] {
		out = append(out, merged[i])
	}
	if rng.IntN(3) == 0 {
		out = append(out, workload{fleeting, config.PolicySiblings, "", history.Siblings, parsePadded, func(c *client, ctx context.Context) { c.workPlain(ctx, fleeting) }})
	}
	drawsStrict := rand.New(rand.NewPCG(r.plan.Seed, 0x737472)).IntN(3) == 0 // a separate stream leaves other choices unchanged
	if drawsStrict || r.plan.Has(plan.DiskFull) {
		out = append(out, workload{strict, config.PolicySiblings, "", history.Siblings, parsePadded, (*client).workStrict})
	}
	if rand.New(rand.NewPCG(r.plan.Seed, 0x616e63)).IntN(4) == 0 {
		out = append(out, workload{baskets, config.PolicyResolver, "set-union", history.Observed, parseSet, (*client).workBasket})
	}
	if r.plan.Has(plan.Unlawful) {
		out = append(out, workload{lawless, config.PolicyResolver, "set-union", history.Any, parseSet, func(c *client, ctx context.Context) { c.addElement(ctx, lawless) }})
	}
	if drawsSessions(r.plan) {
		out = append(out, workload{sessions, config.PolicySiblings, "", history.Siblings, parsePadded, (*client).workSessions})
	}
	if drawsOrders(r.plan) {
		out = append(out, workload{keyspace: orders, policy: config.PolicyResolver, resolver: "json-merge"})
	}
	if len(r.opts.Resolver) > 0 {
		out = append(out, workload{user, config.PolicyResolver, user, history.Any, parseOpaque, (*client).workUserResolver})
	}
	return out
}

// workload returns the workload of a keyspace.
func (r *run) workload(keyspace string) workload {
	i := slices.IndexFunc(r.workloads, func(w workload) bool { return w.keyspace == keyspace })
	return r.workloads[i]
}

// hasAncestors reports whether the cluster file gives a keyspace the option ancestors.
func (r *run) hasAncestors(keyspace string) bool {
	return keyspace == baskets || (keyspace == user && r.opts.ResolverIsMerge3)
}

// builtins is Options.Builtins extended by the user's module.
func (r *run) builtins(name string) ([]byte, bool) {
	if name == user && len(r.opts.Resolver) > 0 {
		return r.opts.Resolver, true
	}
	return r.opts.Builtins(name)
}

// valuesOf parses a response and returns the union of the values in all its siblings.
func (r *run) valuesOf(keyspace string, a coordinator.Response) ([]string, error) {
	siblings := slices.Clone(a.Siblings)
	if a.Value != nil {
		siblings = append(siblings, *a.Value)
	}
	read, all := r.workload(keyspace).values, map[string]bool{}
	for _, v := range slices.DeleteFunc(siblings, isSession) {
		values, err := read(v.Bytes)
		if err != nil {
			return nil, fmt.Errorf("the value %.200q was not written by any client: %w", v.Bytes, err)
		}
		for _, e := range values {
			all[e] = true
		}
	}
	return slices.Sorted(maps.Keys(all)), nil
}

func parseOpaque(body []byte) ([]string, error) { return []string{digest(body)}, nil }

func parseSet(body []byte) (out []string, err error) {
	err = json.Unmarshal(body, &out)
	return out, err
}

// pad repeats name up to the given size, so that any corrupted byte is detectable.
func pad(name string, size int) []byte {
	return []byte(name + strings.Repeat("."+name, size/(len(name)+1)))[:max(size, len(name))]
}

// parsePadded verifies a body made by pad and returns its name.
func parsePadded(body []byte) ([]string, error) {
	name, _, _ := strings.Cut(string(body), ".")
	if string(pad(name, len(body))) != string(body) {
		return nil, fmt.Errorf("%d bytes that do not repeat %q", len(body), name)
	}
	return []string{name}, nil
}

// cart is a value of builtin:cart. Besides SKUs it has an item that marks the write, so that a
// merged cart lists the writes that it contains.
type cart struct {
	Items map[string]int `json:"items"`
}

// markPrefix distinguishes write marks from SKUs.
const markPrefix = "#"

func (c cart) writes() (out []string) {
	for sku := range c.Items {
		if name, ok := strings.CutPrefix(sku, markPrefix); ok {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

func parseCart(body []byte) ([]string, error) {
	var c cart
	err := json.Unmarshal(body, &c)
	return c.writes(), err
}

// counter is a value of builtin:pn-counter: each client's increments and decrements.
type counter struct {
	P map[string]int `json:"p"`
	N map[string]int `json:"n"`
}

func parseCounter(body []byte) (out []string, err error) {
	var c counter
	if err := json.Unmarshal(body, &c); err != nil {
		return nil, err
	}
	for side, counts := range map[string]map[string]int{"p": c.P, "n": c.N} {
		for actor, n := range counts {
			out = append(out, history.Count(actor+"/"+side, n))
		}
	}
	return out, nil
}

// taggedSet is a value of builtin:or-set.
type taggedSet struct {
	Adds    map[string][]string `json:"adds"`
	Removes []string            `json:"removes"`
}

func parseORSet(body []byte) (out []string, err error) {
	var s taggedSet
	if err := json.Unmarshal(body, &s); err != nil {
		return nil, err
	}
	for _, t := range s.Adds {
		out = append(out, t...)
	}
	for _, t := range out {
		if slices.Contains(s.Removes, t) {
			return nil, fmt.Errorf("tag %s is both present and removed", t)
		}
	}
	return out, nil
}
