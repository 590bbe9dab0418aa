package conflict

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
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
//
// With exact merges, the check covers only the call that was made; see laws.CheckCall. Other combinations of
// the same values say nothing about it. Without ancestors, nodes do merge them in other combinations.

const (
	// mergeCheckBudget limits the law check of one merge, for which a client is waiting.
	mergeCheckBudget = time.Second
	// That check has two rounds for each input, and at most maxMergeCheckRounds.
	maxMergeCheckRounds = 16
	// keyViolationReason distinguishes a stored key violation from a quarantine, whose record it uses.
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

// needsCheck reports whether a merge must pass checked before its result is used.
func (s *Merger) needsCheck(path Path, p Policy, in siblings) bool {
	isUntested := p.IsUntested() && !p.Waived
	isInconclusive := p.Outcome == schema.OutcomeInconclusive && !p.Waived
	switch {
	case path == PathTry && isOversized(p, in):
		return false
	case p.CheckMerges || s.HasKeyViolation(p):
		return true
	case isUntested: // its other merges go to Options.Vet, which may quarantine it
		return path == PathTry || s.isExactCall(p, in)
	}
	// No samples cover all that a merge3 may lose, and its check usually needs no call.
	return in.ancestor.Known && (isInconclusive || (p.Lawful && s.isMerge3(p)))
}

// isOversized reports whether the inputs of a trial exceed those of any real merge of two sides. A check takes many
// times their size in memory.
func isOversized(p Policy, in siblings) bool {
	total := 0
	for _, v := range in.values() {
		if len(v.Bytes) > p.MaxValueBytes {
			return true
		}
		total += len(v.Bytes)
	}
	return total > 3*p.MaxValueBytes
}

func (s *Merger) isExactCall(p Policy, in siblings) bool { return in.ancestor.Known || s.StaysExact(p) }

// checked returns the result of a merge if the resolver keeps the laws on its inputs, and a failure otherwise.
func (s *Merger) checked(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings, result mergeResult) mergeResult {
	if result.code != "" {
		return result
	}
	output := result.output
	broken, finished := s.violation(ctx, p, m, key, in, result.value)
	switch {
	case broken != nil:
		logrepeat.By(s.opts.Logger, p.Keyspace).Warn("resolver breaks a law on the values of a key, siblings kept", "keyspace", p.Keyspace,
			"key", string(key), "resolver", hex.EncodeToString(p.Module[:8]), "law", broken.Law, "violation", broken.String())
		result = mergeResult{code: CodeUnlawful, detail: fmt.Sprintf("the resolver breaks the merge law %q on the values of this key; "+
			"upload a corrected one (the node's log has an example), or write the right value with this context", broken.Law)}
		result.isConfirmed = !broken.Provisional
		if broken.Law == laws.Preserving {
			result.detail += deliberateLossAdvice
		}
	case ctx.Err() != nil:
		return interruptedCheck()
	case !finished:
		result = timedOutCheck()
	default:
		return result
	}
	s.stats.failedCheck(p, path, result.code)
	s.countFailure(path, p)
	result.output = output
	return result
}

// violation returns a law that a merge breaks, or nil. finished is as for CheckMerge.
func (s *Merger) violation(ctx context.Context, p Policy, m *resolver.Module, key []byte, in siblings, result causal.Value) (_ *laws.Violation, finished bool) {
	// A reversed call that fails has no result that could differ from this one.
	broken, _ := laws.CheckCall(ctx, m, request(p.Keyspace, key, in), p.MaxValueBytes, SiblingOf(result))
	if broken != nil || s.isExactCall(p, in) {
		return broken, true
	}
	report, finished := CheckMerge(ctx, p, m, key, in.values(), result)
	return report.Violation, finished
}

// cachedCheck is like checked, but caches its result, and records a violation.
func (s *Merger) cachedCheck(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings, merged mergeResult) mergeResult {
	p.CheckMerges = true // part of the cache key
	result := s.awaitCheck(ctx, path, p, m, key, in, merged)
	if result.code == CodeUnlawful && !p.KeyViolation {
		if err := s.RecordKeyViolation(p); err != nil {
			s.opts.Logger.Error("failed to persist the violation of a merge law", "keyspace", p.Keyspace, "err", err)
		}
	}
	return result
}

func interruptedCheck() mergeResult {
	return mergeResult{code: CodePending, detail: "the law check of the merge was interrupted", transient: true}
}

func timedOutCheck() mergeResult {
	return mergeResult{code: string(resolver.CodeTimeout), detail: "the law check of the merge timed out; repeat the request"}
}
