package resolvers

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Disk is the storage from which law checks read values and to which they write certificates.
type Disk interface {
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, b []byte) error
	TreeRoot(id store.TreeID) (root merkle.Digest, sound bool)
	Entries(id store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error
	Get(ref store.Ref) (store.Record, error)
	Scan(p ring.Partition, keyspace uint64, prefix, after []byte, fn func(key []byte, r store.Record) bool) error
}

// LawSettings configures Laws. All fields except KeyCounts and Rounds are required.
type LawSettings struct {
	Disk   Disk
	Merger *conflict.Merger
	View   func() *cluster.View
	// KeyCounts lets the search for conflicts skip the trees that have none.
	KeyCounts func(store.TreeID) (counts store.KeyCounts, known bool)
	// Ready returns false during startup, when checks get a shorter time budget.
	Ready func() bool
	// Rounds, if positive, limits a check by its number of rounds instead of by time.
	Rounds int
	// Draw returns a random number below n.
	Draw   func(n uint64) uint64
	Now    func() time.Time
	Logger *slog.Logger
}

// Laws checks the merge laws of resolvers, using the data on this node.
type Laws struct {
	settings LawSettings
	// violated wakes [Resolvers.Watch] after a violation.
	violated concurrent.Signal
	examples examples
	// conflicted has the keyspaces whose untested resolver has got a conflict, and hasConflict wakes Watch for them.
	conflicted  sync.Map
	hasConflict concurrent.Signal
	// certificateMu is held from reading the certificates of a module until they are written.
	certificateMu concurrent.DiskMutex
}

// NewLaws returns a law checker for a node.
func NewLaws(s LawSettings) *Laws {
	return &Laws{settings: s, violated: concurrent.NewSignal(), hasConflict: concurrent.NewSignal()}
}

// startupBudget limits the check of a resolver from the cluster file. Every node runs that check
// before it becomes ready.
const startupBudget = 2 * time.Second

// minThreeWayTests is the number of tests after which a short check may conclude that a resolver
// does not use ancestors.
const minThreeWayTests = 8

// noMemoryDetail marks the result of a check that has got no memory. Its first words make clients repeat the request.
const noMemoryDetail = StillCompiling + " or checked, and nothing was activated: other law checks are using the memory; repeat the request"

// Samples are the inputs that a request adds to a law check.
type Samples struct {
	Values     [][]byte
	Operations []schema.SampleOperation
	// NeedsFullBudget is for a check whose findings decide something, also during startup.
	NeedsFullBudget bool
}

// Check tests the merge laws of a resolver in two steps. It first tests the unmodified siblings of
// local conflicts, key by key. It then tests the samples embedded in the module, the additional
// samples given by the caller, stored values of the keyspace, and mutations of all these.
//
// Any client can store a value on which a law breaks. If the check fails only because of a few keys, it
// is repeated without them, and a warning names them.
func (l *Laws) Check(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, module []byte, more Samples) schema.ResolverCheck {
	samples, err := laws.SamplesOf(module, m)
	if err != nil {
		return schema.ResolverCheck{Outcome: string(laws.Untested), Detail: err.Error()}
	}
	samples = append(samples, more.Values...)
	o := laws.Options{Budget: laws.DefaultBudget - monitorBudget, Findings: true}
	if !l.settings.Ready() && !more.NeedsFullBudget {
		o.Budget = startupBudget
	}
	o.Rounds = l.settings.Rounds
	for _, op := range more.Operations {
		o.Operations = append(o.Operations, laws.Operation(op))
	}
	p := conflict.Policy{Keyspace: ks.Name, MaxValueBytes: ks.MaxValueBytes}
	stored := storedValues{conflicts: valuesOfConflicts(l.Conflicts(l.settings.View(), ks)), values: l.liveValues(ks)}
	r := l.checkAll(ctx, p, m, samples, stored, o)
	var warning string
	if r.Outcome == laws.Unlawful {
		rest, odd, lackedMemory := l.withoutOddKeys(ctx, p, m, samples, stored, o)
		r.LackedMemory = lackedMemory
		if len(odd) > 0 {
			again := l.checkAll(ctx, p, m, samples, rest, o)
			r.LackedMemory = again.LackedMemory
			if passed(again) {
				warning = oddKeysWarning(odd, r.Violation.Law)
				l.settings.Logger.Warn("law check passed without some stored keys", "keyspace", ks.Name, "reason", warning)
				r, stored = again, rest
			}
		}
	}
	// On a slow machine, the short check at startup may run too few tests to show that the resolver
	// uses ancestors. Repeat it with the full budget, so that the speed of the machine does not
	// decide whether the keyspace gets ancestors.
	undecided := r.Outcome != laws.Unlawful && !r.ThreeWay() && r.Laws[laws.OneSided] < minThreeWayTests
	if undecided && o.Budget == startupBudget && ks.AutoAncestors && !m.IgnoresAncestor() {
		o.Budget = laws.DefaultBudget
		r = checkValues(ctx, m, p, pooled(samples, stored.values...), o)
	}
	if r.LackedMemory {
		return schema.ResolverCheck{Outcome: schema.OutcomeUntested, Detail: noMemoryDetail}
	}
	data := checkedData{keyspace: ks, keys: slices.Concat(stored.conflicts, stored.values)}
	l.storeCertificate(m.SHA256(), r, data)
	result := checkResult(r)
	result.UsedStoredValues = !data.isEmpty()
	result.Warning = warning
	if v := cmp.Or(r.Violation, r.Question); v != nil {
		result.Explanation = Explain(v, m)
	}
	return result
}

// checkAll runs both steps of Check, and stops at the first violation.
func (l *Laws) checkAll(ctx context.Context, p conflict.Policy, m *resolver.Module, samples [][]byte, stored storedValues, o laws.Options) laws.Report {
	r := laws.Report{Outcome: laws.Untested}
	for _, c := range stored.conflicts {
		if r = r.And(l.checkConflict(ctx, p, m, c)); r.Outcome == laws.Unlawful {
			return r
		}
	}
	return checkValues(ctx, m, p, pooled(samples, stored.values...), o).And(r)
}

// checkResult converts a report to its API representation.
func checkResult(r laws.Report) schema.ResolverCheck {
	out := schema.ResolverCheck{Outcome: string(r.Outcome), Tested: r.Tested, Failed: r.Failed, Evidence: len(r.Evidence), ThreeWay: r.ThreeWay()}
	out.AlwaysFails = r.AlwaysFails()
	out.Findings, out.UsesAncestor = r.Findings, r.UsesAncestor
	if v := cmp.Or(r.Violation, r.Question); v != nil {
		out.Law, out.Equation, out.Inputs, out.Outputs, out.Loss = v.Law, v.Text, v.Inputs, v.Outputs[:], v.Loss
		out.OutputTypes = v.OutputTypes
		out.Ancestor = v.Ancestor
	}
	switch r.Outcome {
	case laws.Unlawful:
		out.Detail = r.Violation.String()
	case laws.Untested:
		out.Detail = r.Summary()
		if r.Samples < 2 {
			out.Detail = "the check needs two different values, as samples or stored in the keyspace"
		}
	default:
		out.OperationsUntested = r.OnlyOperationsUntested()
		out.Detail = r.Summary()
		if r.Question != nil && (len(r.Missed) == 0 || out.OperationsUntested) {
			out.Question = laws.QuestionAdvice
		}
	}
	return out
}
