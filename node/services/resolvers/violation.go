package resolvers

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// A law that breaks on the values of one key is a key violation, if the resolver keeps the laws on other values.
// Otherwise the resolver is at fault, and is quarantined. With exact merges it is always a key violation, because
// a quarantine would also stop the merges that are right.
//
// The node first records either on its own disk, which needs no other node. Watch then records it in the cluster
// metadata, and repeats that if a concurrent change of the binding overwrites it.

const (
	// otherKeyRounds and otherKeyBudget limit each check by keepsLawsElsewhere, for which a client may be waiting.
	otherKeyRounds = 4
	otherKeyBudget = time.Second
)

// Vet tests the merge laws on the inputs of one merge, and acts on a violation. It implements
// conflict.Options.Vet.
func (l *Laws) Vet(ctx context.Context, p conflict.Policy, m *resolver.Module, key []byte, inputs []causal.Value, result causal.Value) (lawful bool) {
	// The check need not finish, because the results of an untested version are marked as unverified.
	report, _ := conflict.CheckMerge(ctx, p, m, key, inputs, result)
	if report.Outcome != laws.Unlawful {
		return true
	}
	l.handleViolation(ctx, p, m, key, report)
	return false
}

// handleViolation records a key violation, or else quarantines the version.
func (l *Laws) handleViolation(ctx context.Context, p conflict.Policy, m *resolver.Module, key []byte, r laws.Report) {
	if !l.settings.Merger.StaysExact(p) && !l.keepsLawsElsewhere(ctx, p, m, key) {
		l.quarantine(p, m, key, r)
		return
	}
	logrepeat.By(l.settings.Logger, p.Keyspace).Warn("resolver breaks a law on the values of a key, each merge is now checked", "keyspace", p.Keyspace,
		"key", string(key), "resolver", hex.EncodeToString(p.Module[:8]), "violation", r.Violation.String())
	recordKeyViolation(l.settings.Merger, l.settings.Logger, p)
	l.violated.Notify()
}

func recordKeyViolation(merger *conflict.Merger, logger *slog.Logger, p conflict.Policy) {
	if err := merger.RecordKeyViolation(p); err != nil {
		logger.Error("failed to persist the violation of a merge law", "keyspace", p.Keyspace, "err", err)
	}
}

// keepsLawsElsewhere reports whether a version has passed tests of the laws on other values than those of key.
// It also reports true if ctx ends before that is known, because a quarantine needs evidence.
func (l *Laws) keepsLawsElsewhere(ctx context.Context, p conflict.Policy, m *resolver.Module, key []byte) bool {
	if p.Lawful || p.Outcome == schema.OutcomeInconclusive {
		return true
	}
	o := laws.Options{Budget: otherKeyBudget, Rounds: otherKeyRounds, Verbatim: true, Quick: true}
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
func (l *Laws) quarantine(p conflict.Policy, m *resolver.Module, key []byte, r laws.Report) {
	l.settings.Logger.Error("a resolver breaks a law on values of the keyspace", "keyspace", p.Keyspace,
		"resolver", hex.EncodeToString(p.Module[:8]), "violation", r.Violation.String())
	ks, _ := l.settings.View().Keyspace(p.Keyspace)
	l.storeCertificate(p.Module, r, checkedData{keyspace: ks, keys: []keyValues{l.localValues(p.Keyspace, key)}, live: true})
	if err := l.settings.Merger.ForceQuarantine(p, conflict.CodeUnlawful, violationReason(r.Violation.Law, m)); err != nil {
		l.settings.Logger.Error("failed to persist resolver quarantine", "keyspace", p.Keyspace, "err", err)
	}
	l.violated.Notify()
}

// violationReason explains a quarantine. It names no values, because tokens of other keyspaces see it too.
func violationReason(law string, m *resolver.Module) string {
	return WithAdvice(fmt.Sprintf("it is unlawful (it broke the merge law %q)", law), m)
}

// publishViolation records this node's key violation, or its quarantine of an unlawful version, in the cluster metadata.
func (r *Resolvers) publishViolation(ctx context.Context, keyspace string) {
	v := r.settings.Catalog.View()
	ks, _ := v.Keyspace(keyspace)
	b, bound := v.Active(keyspace)
	p := replica.PolicyOf(v, ks)
	if !bound || b.Waived {
		return
	}
	var reason string
	switch q := r.settings.Merger.Quarantined(p); {
	case q != nil && q.Code == conflict.CodeUnlawful:
		reason = q.Reason
	case r.settings.Merger.HasKeyViolation(p):
		reason = cluster.KeyViolation
	default:
		return
	}
	if err := r.settings.Bindings.RecordViolation(ctx, b, p.Releases, reason); err != nil {
		r.settings.Logger.Warn("failed to record the violation of a merge law in the cluster metadata", "keyspace", keyspace, "err", err)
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
	if !isScript || m.IsMerge3() || !regexp.MustCompile(twoParameters).Match(script) || regexp.MustCompile(aboutFields).Match(script) {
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

// Explain describes a violation in several lines: the counterexample, and what the author of m can do.
func Explain(v *laws.Violation, m *resolver.Module) string {
	text := v.Explain()
	keptByAdapter := []string{laws.Commutative, laws.Associative, laws.Idempotent, laws.OneSided}
	if slices.Contains(keptByAdapter, v.Law) && !m.IsMerge3() && !m.IgnoresAncestor() {
		text += "Or write merge3(base, older, newer), which need not keep this law; \"dynamo resolver new\" creates an example.\n"
	}
	return text
}
