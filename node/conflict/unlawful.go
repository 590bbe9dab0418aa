package conflict

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// A resolver can be lawful on the values that it was written for, and break a law on others: a script that
// adds up likes joins the strings "5" and "7" in either order. Anybody who may write one key can store such
// values, so this is a key violation, which does not quarantine the version.
//
// Other keys may have such values too. After a key violation, all nodes therefore check each merge of the
// version before they use its result. The check depends only on the inputs of the merge, so no node has to
// remember which keys have failed.

const (
	// mergeCheckBudget limits the law check of one merge, for which a client is waiting.
	mergeCheckBudget = time.Second
	// That check has two rounds for each input, and at most maxMergeCheckRounds.
	maxMergeCheckRounds = 16
	// keyViolationReason distinguishes a stored key violation from a quarantine, whose record it uses.
	// Release 0.5 reads it as a quarantine.
	keyViolationReason = "it broke a merge law on the values of some keys"
)

// RecordKeyViolation makes this node check each merge of p's version, until the version is released. After
// an error it does so too, but only until it restarts.
func (s *Merger) RecordKeyViolation(p Policy) error {
	w := s.breakers
	w.mu.Lock()
	d := w.getLocked(p)
	if d == nil || d.hasKeyViolation(p) {
		w.mu.Unlock()
		return nil
	}
	d.keyViolation = &Quarantine{
		SHA256: p.Module, Epoch: p.Epoch, Since: w.now().UTC(), Code: CodeUnlawful, Reason: keyViolationReason, Releases: p.Releases,
	}
	w.mu.Unlock()
	return w.save(p.Keyspace)
}

// HasKeyViolation reports whether this node or the cluster metadata has a key violation of p's version.
func (s *Merger) HasKeyViolation(p Policy) bool {
	if p.KeyViolation {
		return true
	}
	w := s.breakers
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	return d != nil && d.hasKeyViolation(p)
}

func (d *breaker) hasKeyViolation(p Policy) bool {
	return d.keyViolation != nil && d.keyViolation.Releases >= p.Releases
}

// CheckMerge tests the merge laws on the inputs of one merge, including its ancestor. finished is false if the
// check has run out of time.
func CheckMerge(ctx context.Context, p Policy, m *resolver.Module, key []byte, inputs []causal.Value, result causal.Value) (r laws.Report, finished bool) {
	inputs = slicesx.Without(slices.Clone(inputs), func(v causal.Value) bool { return v.Deleted })
	differs := func(v causal.Value) bool { return !v.SameContent(&inputs[0]) }
	if !slices.ContainsFunc(inputs, differs) && !result.Deleted {
		inputs = append(inputs, result) // the check needs two different values
	}
	budget := mergeCheckBudget
	if deadline, ok := ctx.Deadline(); ok {
		// A module that is too slow for the check must still be able to answer.
		budget = min(budget, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	// The report does not show that Options.Budget has run out, so ctx must end first.
	o := laws.Options{Budget: 2 * mergeCheckBudget, Rounds: min(2*len(inputs), maxMergeCheckRounds), Verbatim: true, Quick: true}
	var values [][]byte
	for _, v := range inputs {
		values = append(values, v.Bytes)
		o.ContentTypes = append(o.ContentTypes, v.ContentType)
	}
	r = laws.CheckModule(ctx, m, p.Keyspace, key, p.MaxValueBytes, values, o)
	return r, ctx.Err() == nil
}

// checked returns the result of a merge if the resolver keeps the laws on its inputs, and a failure otherwise.
func (s *Merger) checked(ctx context.Context, p Policy, m *resolver.Module, key []byte, in siblings, result mergeResult) mergeResult {
	if result.code != "" {
		return result
	}
	law, finished := s.brokenLaw(ctx, p, m, key, in, result.value)
	switch {
	case law != "":
		logrepeat.By(s.opts.Logger, p.Keyspace).Warn("resolver breaks a law on the values of a key, siblings kept", "keyspace", p.Keyspace,
			"key", string(key), "resolver", hex.EncodeToString(p.Module[:8]), "law", law)
		return mergeResult{code: CodeUnlawful, detail: fmt.Sprintf("the resolver breaks the merge law %q on the values of this key", law)}
	case ctx.Err() != nil:
		return interruptedCheck()
	case !finished:
		return mergeResult{code: string(resolver.CodeTimeout), detail: "the law check of the merge timed out; it is required because " + keyViolationReason}
	}
	return result
}

// brokenLaw returns a law that the resolver breaks on the inputs of a merge, or "". finished is as for CheckMerge.
func (s *Merger) brokenLaw(ctx context.Context, p Policy, m *resolver.Module, key []byte, in siblings, result causal.Value) (law string, finished bool) {
	// CheckMerge takes a few inputs at a time and invents their times and roles, so it may miss this very merge.
	reversed := siblings{slices.Clone(in.versions), in.ancestor}
	slices.Reverse(reversed.versions)
	other := s.run(ctx, p, m, key, reversed)
	sameValue := other.value.Deleted == result.Deleted && bytes.Equal(other.value.Bytes, result.Bytes)
	if other.code == "" && !sameValue {
		return laws.Commutative, true
	}
	report, finished := CheckMerge(ctx, p, m, key, in.values(), result)
	if report.Outcome == laws.Unlawful {
		return report.Violation.Law, true
	}
	return "", finished
}

func interruptedCheck() mergeResult {
	return mergeResult{code: CodePending, detail: "the law check of the merge was interrupted", transient: true}
}
