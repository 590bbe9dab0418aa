package versions

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/conflict"
	"dynamo/node/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// A law that breaks on the values of one key fails that key, if the resolver keeps the laws on other values.
// Otherwise the resolver is at fault. The node first quarantines it on its own disk, which needs no other node.
// Watch then records the violation in the cluster metadata, and repeats that if a concurrent change of the
// binding overwrites it.

const (
	// vetRounds and vetBudget limit the law check of one merge, for which a client is waiting.
	vetRounds = 4
	vetBudget = time.Second
)

// Vet tests the merge laws on the inputs of one merge, and acts on a violation. It implements
// conflict.Options.Vet.
func (l *Laws) Vet(ctx context.Context, p conflict.Policy, m *resolver.Module, key []byte, inputs []causal.Value, result causal.Value) (lawful bool) {
	written := inputs
	inputs = slicesx.Without(slices.Clone(inputs), func(v causal.Value) bool { return v.Deleted })
	differs := func(v causal.Value) bool { return !v.SameContent(&inputs[0]) }
	if !slices.ContainsFunc(inputs, differs) && !result.Deleted {
		inputs = append(inputs, result) // the check needs two different values
	}
	o := laws.Options{Budget: vetBudget, Rounds: vetRounds, Verbatim: true, Quick: true}
	if deadline, ok := ctx.Deadline(); ok {
		// A module that is too slow for the check must still be able to answer.
		o.Budget = min(vetBudget, time.Until(deadline)/2)
	}
	report := checkValues(ctx, m, p, keyValues{key, inputs}, o)
	if report.Outcome != laws.Unlawful {
		return true
	}
	l.handleViolation(ctx, p, m, keyValues{key, written}, report)
	return false
}

// handleViolation fails the key on whose values a law broke, or else quarantines the version.
func (l *Laws) handleViolation(ctx context.Context, p conflict.Policy, m *resolver.Module, at keyValues, r laws.Report) {
	if !l.keepsLawsElsewhere(ctx, p, m, at.key) {
		l.quarantine(p, m, r)
		return
	}
	l.settings.Merger.FailKey(p, at.key, at.values, r.Violation.Law)
	logrepeat.By(l.settings.Logger, p.Keyspace).Warn("resolver breaks a law on the values of a key, siblings kept", "keyspace", p.Keyspace,
		"key", string(at.key), "resolver", hex.EncodeToString(p.Module[:8]), "violation", r.Violation.String())
}

// keepsLawsElsewhere reports whether a version has passed tests of the laws on other values than those of key.
// It also reports true if ctx ends before that is known, because a quarantine needs evidence.
func (l *Laws) keepsLawsElsewhere(ctx context.Context, p conflict.Policy, m *resolver.Module, key []byte) bool {
	if p.Lawful || p.Outcome == schema.OutcomeInconclusive {
		return true
	}
	o := laws.Options{Budget: vetBudget, Rounds: vetRounds, Verbatim: true, Quick: true}
	for _, other := range valuesOfConflicts(l.settings.Merger.RecentMerges(p)) {
		if !bytes.Equal(other.key, key) && passed(checkValues(ctx, m, p, other, o)) {
			return true
		}
	}
	return ctx.Err() != nil
}

// passed reports whether a check has tested laws, and found no violation.
func passed(r laws.Report) bool { return r.Outcome == laws.Lawful || r.Outcome == laws.Inconclusive }

// quarantine disables a version that broke a law on stored values, and saves the evidence.
func (l *Laws) quarantine(p conflict.Policy, m *resolver.Module, r laws.Report) {
	l.settings.Logger.Error("a resolver breaks a law on values of the keyspace", "keyspace", p.Keyspace,
		"resolver", hex.EncodeToString(p.Module[:8]), "violation", r.Violation.String())
	l.storeCertificate(p.Module, r, true)
	if err := l.settings.Merger.ForceQuarantine(p, conflict.CodeUnlawful, violationReason(r.Violation.Law, m)); err != nil {
		l.settings.Logger.Error("failed to persist resolver quarantine", "keyspace", p.Keyspace, "err", err)
	}
	l.quarantined.Notify()
}

// violationReason explains a quarantine. It names no values, because tokens of other keyspaces see it too.
func violationReason(law string, m *resolver.Module) string {
	return WithAdvice(fmt.Sprintf("it is unlawful (it broke the merge law %q)", law), m)
}

// publishViolation records this node's quarantine of an unlawful version in the cluster metadata.
func (r *Resolvers) publishViolation(ctx context.Context, keyspace string) {
	v := r.settings.Catalog.View()
	ks, _ := v.Keyspace(keyspace)
	b, bound := v.Active(keyspace)
	p := replica.PolicyOf(v, ks)
	q := r.settings.Merger.Quarantined(p)
	if !bound || q == nil || q.Code != conflict.CodeUnlawful || b.Waived {
		return
	}
	if err := r.settings.Bindings.RecordViolation(ctx, b, p.Releases, q.Reason); err != nil {
		r.settings.Logger.Warn("failed to quarantine the resolver on the other members", "keyspace", keyspace, "err", err)
	}
}

const (
	// twoParameters matches the declaration of a merge function with at least two plain parameters.
	twoParameters = `(\bmerge\s*(=\s*(function\s*)?)?|\bexport\s+default\s+(function\s*\w*\s*)?)\(\s*\w+\s*,\s*\w+\s*(,\s*\w+\s*)?\)\s*(\{|=>)`
	// aboutFields matches the use of any field of the function's second argument.
	aboutFields = `\b(about|ancestor|isNew|siblings|keyspace)\b`
)

// SignatureAdvice returns the correction for a script that seems to expect two values, as in merge(a, b).
// It returns "" for any other resolver. This is a guess, so use it only if the resolver is not lawful.
func SignatureAdvice(m *resolver.Module) string {
	isScript := m.Description().Features&resolver.FeatureInterpreter != 0
	script := m.Config()
	if !isScript || !regexp.MustCompile(twoParameters).Match(script) || regexp.MustCompile(aboutFields).Match(script) {
		return ""
	}
	return "the function is called as merge(values, about), with all conflicting values in one array, and not as merge(a, b)"
}

// WithAdvice appends the result of SignatureAdvice to a message about a failed law check.
func WithAdvice(message string, m *resolver.Module) string {
	advice := SignatureAdvice(m)
	if advice == "" {
		return message
	}
	return message + "; " + advice
}

// adviceFirst is like WithAdvice, for a long message after which the advice would be overlooked.
func adviceFirst(message string, m *resolver.Module) string {
	advice := SignatureAdvice(m)
	if advice == "" {
		return message
	}
	return advice + "; " + message
}
