package versions

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/conflict"
	"dynamo/node/internal/model/concurrent"
	"dynamo/node/merkle"
	"dynamo/node/ring"
	"dynamo/node/schema"
	"dynamo/node/store"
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

// LawSettings configures Laws. All fields except Rounds are required.
type LawSettings struct {
	Disk   Disk
	Merger *conflict.Merger
	View   func() *cluster.View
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
	// quarantined wakes [Resolvers.Watch] after a violation.
	quarantined concurrent.Signal
}

// NewLaws returns a law checker for a node.
func NewLaws(s LawSettings) *Laws { return &Laws{settings: s, quarantined: concurrent.NewSignal()} }

// startupBudget limits the check of a resolver from the cluster file. Every node runs that check
// before it becomes ready.
const startupBudget = 2 * time.Second

// minThreeWayTests is the number of tests after which a short check may conclude that a resolver
// does not use ancestors.
const minThreeWayTests = 8

// liveSamples bounds how many values of the keyspace a law check takes from this node's disk.
const liveSamples = 64

// Samples are the inputs that a request adds to a law check.
type Samples struct {
	Values     [][]byte
	Operations []schema.SampleOperation
}

// Check tests the merge laws of a resolver in two steps. It first tests the unmodified siblings of
// local conflicts, key by key. It then tests the samples embedded in the module, the additional
// samples given by the caller, stored values of the keyspace, and mutations of all these.
func (l *Laws) Check(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, module []byte, more Samples) schema.ResolverCheck {
	samples, err := laws.SamplesOf(module, m)
	if err != nil {
		return schema.ResolverCheck{Outcome: string(laws.Untested), Detail: err.Error()}
	}
	samples = append(samples, more.Values...)
	o := laws.Options{Budget: laws.DefaultBudget - monitorBudget, ContentTypes: make([]string, len(samples))}
	if !l.settings.Ready() {
		o.Budget = startupBudget
	}
	o.Rounds = l.settings.Rounds
	for _, op := range more.Operations {
		o.Operations = append(o.Operations, laws.Operation(op))
	}
	live, types := l.liveValues(ks)
	samples, o.ContentTypes = append(samples, live...), append(o.ContentTypes, types...)
	r := l.checkConflicts(ctx, ks, m, l.liveConflicts(l.settings.View(), ks))
	if r.Outcome != laws.Unlawful {
		r = laws.CheckModule(ctx, m, ks.Name, nil, ks.MaxValueBytes, samples, o).And(r)
	}
	// On a slow machine, the short check at startup may run too few tests to show that the resolver
	// uses ancestors. Repeat it with the full budget, so that the speed of the machine does not
	// decide whether the keyspace gets ancestors.
	undecided := r.Outcome != laws.Unlawful && !r.ThreeWay() && r.Laws[laws.OneSided] < minThreeWayTests
	if undecided && o.Budget == startupBudget && ks.AutoAncestors && !m.IgnoresAncestor() {
		o.Budget = laws.DefaultBudget
		r = laws.CheckModule(ctx, m, ks.Name, nil, ks.MaxValueBytes, samples, o)
	}
	l.storeCertificate(m.SHA256(), r, false)
	return checkResult(r)
}

// checkResult converts a report to its API representation.
func checkResult(r laws.Report) schema.ResolverCheck {
	out := schema.ResolverCheck{Outcome: string(r.Outcome), Tested: r.Tested, Failed: r.Failed, Evidence: len(r.Evidence), ThreeWay: r.ThreeWay()}
	out.AlwaysFails = r.AlwaysFails()
	if v := cmp.Or(r.Violation, r.Question); v != nil {
		out.Law, out.Equation, out.Inputs, out.Outputs, out.Loss = v.Law, v.Text, v.Inputs, v.Outputs[:], v.Loss
		out.OutputTypes = v.OutputTypes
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
			out.Question = laws.CanOccur
		}
	}
	return out
}

// Values returns a sample of the values of a keyspace on this node.
func (l *Laws) Values(ks cluster.Keyspace) [][]byte {
	values, _ := l.liveValues(ks)
	return values
}

// liveValues returns some values of a keyspace that this node holds, with their content types.
func (l *Laws) liveValues(ks cluster.Keyspace) (out [][]byte, types []string) {
	for p := range l.settings.View().Ring.Q() {
		err := l.settings.Disk.Scan(ring.Partition(p), ks.ID(), nil, nil, func(_ []byte, r store.Record) bool {
			for _, v := range r.Object.Versions {
				if !v.Deleted {
					out, types = append(out, v.Bytes), append(types, v.ContentType)
				}
			}
			return len(out) < liveSamples
		})
		if err != nil {
			l.settings.Logger.Warn("failed to read values for the law check", "keyspace", ks.Name, "err", err)
		}
		if len(out) >= liveSamples {
			return out[:liveSamples], types[:liveSamples]
		}
	}
	return out, types
}
