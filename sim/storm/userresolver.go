package storm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
)

const (
	// maxSampleBytes is the size above which samples are ignored.
	maxSampleBytes = 8 << 10
	// lawTrials is the number of sample triples on which the merge laws are checked after a run.
	lawTrials = 8
	// maxTrialFuel limits the total fuel of a run's trial merges. One unit is about one
	// instruction.
	maxTrialFuel = 20_000_000
)

// samplesOf returns the sample values embedded in a user's module.
func samplesOf(module []byte) ([][]byte, error) {
	all, err := laws.Samples(module)
	if err != nil {
		return nil, fmt.Errorf("resolver: %w", err)
	}
	var out [][]byte
	for _, s := range all {
		if len(s) <= maxSampleBytes {
			out = append(out, s)
		}
	}
	if len(out) == 0 {
		return nil, errors.New("the resolver has no sample values of at most 8 KiB; provide some with --samples")
	}
	return out[:min(len(out), 64)], nil
}

// uploadUserResolver activates a resolver with a configuration, which the simulated cluster file
// cannot name.
func (r *run) uploadUserResolver(ctx context.Context) error {
	if len(r.opts.ResolverConfig) == 0 {
		return nil
	}
	u := schema.Upload{Module: r.opts.Resolver, Config: r.opts.ResolverConfig, Check: schema.CheckWarn}
	if _, err := r.anyRunningNode().Resolvers().Upload(ctx, user, u); err != nil {
		return fmt.Errorf("%w: upload the resolver: %w", ErrRequest, err)
	}
	return nil
}

// checkMerge checks that a read equals the merge of the key's siblings, computed on another node
// and in reverse order, and that the merge laws hold for them. Nothing more can be assumed about a
// user's module.
func (r *run) checkMerge(ctx context.Context, k keyName, a coordinator.Response, via, other string) error {
	if r.opts.ResolverIsMerge3 {
		// The siblings alone do not determine the value. The caller compares the reads of all nodes.
		if a.ResolverError == conflict.CodeHistoryMissing && !r.mayConflict(user) {
			r.violation("clients see no conflict that the resolver can merge", k.String(), "%s shows %d siblings for %q", via, len(a.Siblings), a.ResolverError)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	raw, err := r.c.Node(via).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: k.keyspace, Key: []byte(k.key), Raw: true})
	if err != nil {
		return err
	}
	if len(raw.Siblings) < 2 {
		return nil
	}
	siblings := slices.Clone(raw.Siblings)
	slices.Reverse(siblings)
	t := trial{r, ctx, r.c.Node(other).Resolvers().Try, k}
	want, failed, err := t.merge(siblings...)
	switch {
	case err != nil:
		return err
	case failed != "" && a.Value != nil:
		r.violation("reads return the resolver's merge of the siblings", k.String(), "%s shows %.80q, but the module fails with %s", via, a.Value.Bytes, failed)
	case failed == "" && a.Value == nil:
		r.violation("clients see no conflict that the resolver can merge", k.String(), "%s shows %d siblings for %q, but the module merges them", via, len(a.Siblings), a.ResolverError)
	case failed == "" && !(bytes.Equal(want.Bytes, a.Value.Bytes) && want.ContentType == a.Value.ContentType):
		r.violation("reads return the resolver's merge of the siblings", k.String(), "%s shows %.80q, but the module returns %.80q", via, a.Value.Bytes, want.Bytes)
	}
	return r.checkLaws(t, siblings[:min(3, len(siblings))])
}

// trial calls the module on a node, without storing anything.
type trial struct {
	*run
	ctx context.Context
	try func(ctx context.Context, keyspace, candidate string, q schema.TryRequest) (schema.TryResult, error)
	key keyName
}

// merge returns the merged value, with the newest timestamp of its inputs, or the module's error in
// failed.
func (t trial) merge(values ...causal.Value) (out causal.Value, failed string, err error) {
	q := schema.TryRequest{Key: t.key.key}
	for _, v := range values {
		q.Siblings = append(q.Siblings, schema.TrySibling{Value: v.Bytes, ContentType: v.ContentType, TimeMs: v.TimeMs, Deleted: v.Deleted})
		out.TimeMs = max(out.TimeMs, v.TimeMs)
	}
	res, err := t.try(t.ctx, t.key.keyspace, "", q)
	if err != nil {
		return out, "", err
	}
	t.trialFuelUsed += res.Fuel
	out.Bytes, out.ContentType, out.Deleted = res.Value, res.ContentType, res.Status == "deleted"
	return out, res.Error, nil
}

// checkLaws checks the merge laws on v. Nodes receive siblings in any order, and some twice. If
// that affected the result, equal histories would end in different values.
func (r *run) checkLaws(t trial, v []causal.Value) error {
	if len(v) < 2 || r.trialFuelUsed > maxTrialFuel {
		return nil
	}
	last := v[len(v)-1]
	type term struct {
		text string
		of   [][]causal.Value // each group is merged, then the results
	}
	terms := []term{
		{"f(a,b,c)", [][]causal.Value{{v[0]}, {v[1]}, {last}}},
		{"f(f(a,b),c)", [][]causal.Value{v[:2], {last}}},
		{"f(f(b,c),a)", [][]causal.Value{v[1:], {v[0]}}},
		{"f(f(a,b,c),a)", [][]causal.Value{v, {v[0]}}},
		{"f(f(a,b),f(b,c))", [][]causal.Value{v[:2], v[1:]}},
	}
	var first causal.Value
	for i, e := range terms {
		var parts []causal.Value
		for _, p := range e.of {
			one, failed, err := p[0], "", error(nil)
			if len(p) > 1 {
				one, failed, err = t.merge(p...)
			}
			if err != nil {
				return err
			}
			if failed != "" {
				return nil // the resolver rejects these values
			}
			parts = append(parts, one)
		}
		got, failed, err := t.merge(parts...)
		if err != nil {
			return err
		}
		if failed != "" {
			return nil
		}
		if i == 0 {
			first = got
		} else if !bytes.Equal(got.Bytes, first.Bytes) || got.Deleted != first.Deleted {
			r.violation("the resolver is lawful", t.key.String(), "merges of the same siblings differ: %s = %.80q, but f(a,b,c) = %.80q, where a = %.80q, b = %.80q, c = %.80q",
				e.text, got.Bytes, first.Bytes, v[0].Bytes, v[1].Bytes, last.Bytes)
			return nil
		}
	}
	return nil
}

// checkSamples checks the merge laws on random samples, independently of the clients' writes.
func (r *run) checkSamples(ctx context.Context) {
	if !r.hasKeyspace(user) {
		return
	}
	rng := rand.New(rand.NewPCG(r.plan.Seed, 0x6c617773))
	ids := r.memberIDs()
	for i := range lawTrials {
		t := trial{r, ctx, r.c.Node(ids[rng.IntN(len(ids))]).Resolvers().Try, keyName{user, fmt.Sprint("samples-", i)}}
		var v []causal.Value
		for range 3 {
			v = append(v, causal.Value{Bytes: r.samples[rng.IntN(len(r.samples))], ContentType: "application/json", TimeMs: 1 + rng.Uint64N(3)})
		}
		if err := r.checkLaws(t, v); err != nil {
			r.violation("reads succeed on a healthy cluster", t.key.String(), "a trial merge: %v", err)
		}
	}
}
