// Package laws tests whether a resolver is fit to merge siblings: deterministic, commutative,
// associative, idempotent and canonical, in bytes. It also tests that an update function agrees with
// the merge. It is a test on samples and mutations of them, not a proof.
//
// It has three outcomes and leans towards saying nothing: what a module refuses, or fails on, is
// inconclusive and never a violation; a violation is reproduced before it is reported; and a check that
// tested nothing says so.
package laws

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dynamo/resolver"
)

// Outcome is what a check came to.
type Outcome string

// The outcomes.
const (
	Lawful   Outcome = "lawful"
	Unlawful Outcome = "unlawful"
	// Inconclusive: no law was seen broken, but at least one could not be tested even once, because the
	// module refused, failed on or deleted what it needs, or the time was over.
	Inconclusive Outcome = "inconclusive"
	// Untested: nothing at all was tested, as there were fewer than two different samples, or the module refused,
	// failed on or deleted everything.
	Untested Outcome = "untested"
)

// The laws, as violations and evidence name them.
const (
	Deterministic = "deterministic"
	Commutative   = "commutative"
	Associative   = "associative"
	Idempotent    = "idempotent"
	// Canonical is broken by outputs that are equal as JSON but not in bytes.
	Canonical = "canonical"
	// Preserving is broken by a merge that changes what all siblings agree on: a number that it rounds, a field that
	// it does not know.
	Preserving = "preserving"
	// OneSided is broken by a merge with an ancestor that undoes what one side alone has changed. A module that makes
	// the same without the ancestor keeps it: the store calls it for siblings that both have changed.
	OneSided = "one-sided"
	// InTurn requires that merging the results of two concurrent operations gives the same value
	// as running one after the other, in either order.
	InTurn = "in turn"
)

// missedOperations is the entry in Report.Missed for an update function without sample operations.
const missedOperations = InTurn + " (the module has an update function but no sample operations)"

const jsonType = "application/json"

// CanOccur is the question to the author of a module that breaks a law on invented siblings alone.
const CanOccur = "Can siblings like these occur? If so, fix the resolver; if not, repeat with check=samples"

// Merge runs the module on siblings, from its initial state. The ancestor, if any, comes first.
type Merge func(ctx context.Context, siblings []resolver.Sibling) (resolver.Response, error)

// Update runs the module's update function. The check leaves the keyspace and key of req empty.
type Update func(ctx context.Context, req resolver.UpdateRequest) (resolver.Response, error)

// Defaults of the options.
const (
	DefaultBudget   = 15 * time.Second
	defaultRounds   = 60
	defaultEvidence = 32
)

// Options bound a check. Zero fields take the default in brackets.
type Options struct {
	// Budget is how long the check may take [15 s]. It is for slow modules on busy machines: a check that ends by time is
	// inconclusive, so that the outcome hangs on neither. A quarter of it is kept for making a counterexample small.
	Budget time.Duration
	// Seed chooses the combinations [1].
	Seed uint64
	// Rounds is how many sets of siblings are tested [60]: in half of the rounds samples, then invented values.
	Rounds int
	// Verbatim leaves invented values out: nobody says that a client would write others than were observed.
	Verbatim bool
	// ContentTypes are those of the samples, in their order. A sample without one is application/json if it is JSON,
	// else application/octet-stream.
	ContentTypes []string
	// Deletes says that the module wants to see concurrent deletes, so they are among the inputs.
	Deletes bool
	// Features are those of the module. CheckModule sets them, as well as Update and MergeNew.
	Features resolver.Features
	// Update is the module's update function, or nil if it has none.
	Update Update
	// MergeNew merges two first values of a key (resolver.Request.New) [the merge function].
	MergeNew Merge
	// Operations are the samples for Update. CheckModule adds those of the module.
	Operations []Operation
	// Quick skips the tests of operations, of first writes, of deletes in three-way merges, and for
	// Report.ThreeWay and Report.AlwaysFails.
	Quick bool
	// Evidence bounds the equations that the report lists [32]; the values in them have 64 KiB at the most.
	Evidence int
	// Progress, if not nil, is called after each round, by the goroutine of the check.
	Progress func(Progress)

	// lastFuel is the fuel of the latest merge. CheckModule sets it for scripts.
	lastFuel *uint64
}

// Progress is how far a check has come.
type Progress struct {
	// Round is the number of rounds done, of Rounds at the most; time may end it earlier.
	Round, Rounds int
	// Tested and Failed are those of the Report.
	Tested, Failed int
	// Shrinking says that a law is broken, and the counterexample is being made small.
	Shrinking bool
}

// Report is the result of a check.
type Report struct {
	Outcome Outcome
	// Tested counts equations that were tested to the end, Failed those that the module refused or failed.
	Tested, Failed int
	// Unasked counts those that need a delete, such as one that the module made of other inputs, as an input of a module
	// that does not want to see deletes. The store would not ask it; they are neither tested nor failed.
	Unasked int
	// Refusal is what the module, or the time, had against the first of the failed ones.
	Refusal string
	// Samples is how many different values there were.
	Samples int
	// Missed are the laws that no equation tested, of an inconclusive check.
	Missed []string
	// Laws counts the tested ones by law. An equation that holds proves its outputs canonical, too.
	Laws map[string]int
	// Deletes and Ancestors count those with a delete among the inputs, and with an ancestor.
	Deletes, Ancestors int
	// Evidence are some of the tested equations, of every law the first ones.
	Evidence  []Equation
	Violation *Violation
	// Question is a law that the module breaks on invented values alone. Its author knows whether such values can occur.
	Question *Violation
	// rounds are those that were to be done, done those that were before the time was over.
	rounds, done int
	// wantsDeletes says that merges with a delete had to be tested, too.
	wantsDeletes bool
	// hasUpdate is set if the law InTurn applies, hasOperations if there were samples for it.
	hasUpdate, hasOperations bool
	// cutShort is set if the budget ran out in the tests that follow the rounds.
	cutShort bool
	// changesKept and changesUndone count the results of probeThreeWay.
	changesKept, changesUndone int
	// calls has the results by kind of call. callsChecked is set once checkCalls has finished.
	calls        [callKinds]callResults
	callsChecked bool
}

// Check tests the laws on samples, of which the first 256 different ones count. It returns early only
// when ctx ends, and bounds merges by handing them a ctx; a merge that does not heed it is waited for.
// Equal arguments test equal merges, as far as the time allows. Samples and reports are not copied.
func Check(ctx context.Context, merge Merge, samples [][]byte, o Options) Report {
	o = o.withDefaults()
	if o.MergeNew == nil {
		o.MergeNew = merge
	}
	ctx, cancel := context.WithTimeout(ctx, o.Budget)
	defer cancel()
	searching, enough := context.WithTimeout(ctx, o.Budget/4*3)
	defer enough()
	c := &checker{
		ctx: ctx, searching: searching, merge: merge, o: o, rng: rand.New(rand.NewPCG(max(o.Seed, 1), 0)),
		pool: distinct(samples, o.ContentTypes), real: (o.Rounds + 1) / 2,
	}
	if len(c.pool) < 2 {
		c.pool = c.withCreatedValues(c.pool)
	}
	if c.samples = len(c.pool); c.samples < 2 {
		return Report{Outcome: Untested, Samples: c.samples}
	}
	c.plain = min(2*c.samples, c.real)
	threeWayDeletes := o.mergesDeletes() && !o.ignoresAncestor() && !o.Quick
	c.report = Report{
		Laws: make(map[string]int), Samples: c.samples, wantsDeletes: o.Deletes || threeWayDeletes,
		hasUpdate: o.Update != nil, hasOperations: len(o.Operations) > 0,
	}
	if o.Verbatim {
		c.real = o.Rounds
	}
	var broken *finding
	for n := 0; n < o.Rounds && searching.Err() == nil && broken == nil && !c.hopeless(n); n++ {
		c.inventing = n >= c.real
		broken = c.round(n)
		c.progress(n+1, broken != nil)
		switch {
		case broken == nil && !o.Verbatim: // observed values are tested again and again
			c.report.done++
		case broken != nil && n >= c.real:
			c.report.Question = c.shrunk(*broken).violation()
			c.report.Question.Invented = true
		case broken != nil:
			c.report.Violation = c.shrunk(*broken).violation()
		}
	}
	if !o.Verbatim && broken == nil {
		c.report.rounds = o.Rounds
	}
	c.done, c.inventing = nil, false
	if c.report.Violation == nil && c.report.Laws[OneSided] > 0 && !o.Quick {
		for i := range min(c.samples-1, threeWayProbes) {
			c.probeThreeWay(c.pool[i], c.pool[i+1])
		}
	}
	if c.report.Violation == nil && c.report.Tested > 0 && threeWayDeletes {
		c.report.Violation = c.checkThreeWayDeletes()
	}
	if c.report.Violation == nil && c.report.Tested > 0 {
		c.report.Violation = c.checkOperations()
	}
	if c.report.Violation == nil && c.report.Tested > 0 && !o.Quick {
		c.report.Violation = c.checkCalls()
	}
	if c.report.Violation != nil {
		c.report.Question = nil
	}
	c.report.judge()
	return c.report
}

// And is the report of both checks of one module: what either has tested counts, and what either has broken.
func (r Report) And(s Report) Report {
	r.Tested, r.Failed, r.Unasked = r.Tested+s.Tested, r.Failed+s.Failed, r.Unasked+s.Unasked
	r.Samples, r.Deletes, r.Ancestors = r.Samples+s.Samples, r.Deletes+s.Deletes, r.Ancestors+s.Ancestors
	r.Refusal = cmp.Or(r.Refusal, s.Refusal)
	r.wantsDeletes = r.wantsDeletes || s.wantsDeletes
	r.hasUpdate, r.hasOperations = r.hasUpdate || s.hasUpdate, r.hasOperations || s.hasOperations
	r.cutShort = r.cutShort || s.cutShort
	r.changesKept, r.changesUndone = r.changesKept+s.changesKept, r.changesUndone+s.changesUndone
	r.callsChecked = r.callsChecked || s.callsChecked
	for kind, other := range s.calls {
		r.calls[kind].succeeded = r.calls[kind].succeeded || other.succeeded
	}
	r.rounds, r.done = r.rounds+s.rounds, r.done+s.done
	r.Violation, r.Question = cmp.Or(r.Violation, s.Violation), cmp.Or(r.Question, s.Question)
	r.Evidence = append(slices.Clone(r.Evidence), s.Evidence...)
	counts := make(map[string]int)
	for _, laws := range []map[string]int{r.Laws, s.Laws} {
		for law, n := range laws {
			counts[law] += n
		}
	}
	r.Laws, r.Missed = counts, nil
	r.judge()
	return r
}

// OnlyOperationsUntested reports whether InTurn is the only law that could not be tested.
func (r Report) OnlyOperationsUntested() bool {
	return len(r.Missed) == 1 && (r.Missed[0] == InTurn || r.Missed[0] == missedOperations)
}

// CheckModule is Check of a compiled module, on behalf of a key of a keyspace whose values have at most
// maxValueBytes. Without a key the module is told that it is "law-check".
func CheckModule(ctx context.Context, m *resolver.Module, keyspace string, key []byte, maxValueBytes int, samples [][]byte, o Options) Report {
	o.Deletes, o.Features = m.WantsDeleted(), m.Description().Features
	if len(key) == 0 {
		key = []byte("law-check")
	}
	var lastFuel uint64
	if o.Features&resolver.FeatureInterpreter != 0 {
		o.lastFuel = &lastFuel
	}
	merge := func(isNew bool) Merge {
		return func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			resp, cost, err := m.Merge(ctx, resolver.Request{Keyspace: keyspace, Key: key, Siblings: in, New: isNew}, maxValueBytes)
			lastFuel = cost.Fuel
			return resp, err
		}
	}
	o.MergeNew, o.Update = merge(true), nil
	if !m.HasUpdate() {
		return Check(ctx, merge(false), samples, o)
	}
	o.Update = func(ctx context.Context, req resolver.UpdateRequest) (resolver.Response, error) {
		req.Keyspace, req.Key = keyspace, key
		resp, _, err := m.Update(ctx, req, maxValueBytes)
		return resp, err
	}
	own, err := OperationsOf(m)
	o.Operations = slices.Concat(o.Operations, own)
	r := Check(ctx, merge(false), samples, o)
	if err != nil {
		r.Refusal = err.Error()
	}
	return r
}

func (o Options) ignoresAncestor() bool { return o.Features&resolver.FeatureIgnoresAncestor != 0 }

func (o Options) mergesDeletes() bool {
	return o.Deletes || o.Features&resolver.FeatureMergesDeletes != 0
}

func (o Options) withDefaults() Options {
	if o.Quick || o.Update == nil {
		o.Update, o.Operations = nil, nil
	}
	o.Operations = o.Operations[:min(len(o.Operations), maxSamples)]
	if o.Budget == 0 {
		o.Budget = DefaultBudget
	}
	if o.Rounds == 0 {
		o.Rounds = defaultRounds
	}
	if o.Evidence == 0 {
		o.Evidence = defaultEvidence
	}
	return o
}

// judge sets the outcome by what was counted.
func (r *Report) judge() {
	if r.Violation != nil {
		r.Outcome = Unlawful
		return
	}
	var missed []string
	laws := []string{Deterministic, Commutative, Associative, Idempotent}
	for _, l := range laws {
		if r.Laws[l] == 0 {
			missed = append(missed, l)
		}
	}
	if len(missed) == len(laws) {
		// The rest may hold of values that the module cannot read: it need not look into what one side alone has changed.
		r.Outcome = Untested
		return
	}
	if r.wantsDeletes && r.Deletes == 0 {
		r.Missed = append(r.Missed, callDelete.String())
	}
	r.Missed = append(r.Missed, missed...)
	for _, kind := range r.failingCalls() {
		if kind != callUpdate && !slices.Contains(r.Missed, kind.String()) { // InTurn stands for operations
			r.Missed = append(r.Missed, kind.String())
		}
	}
	if r.hasUpdate && !r.hasOperations {
		r.Missed = append(r.Missed, missedOperations)
	} else if r.hasUpdate && r.Laws[InTurn] == 0 {
		r.Missed = append(r.Missed, InTurn)
	}
	if r.done < r.rounds {
		r.Missed = append(r.Missed, fmt.Sprintf("%d of %d rounds, because the check timed out", r.rounds-r.done, r.rounds))
	} else if r.cutShort {
		r.Missed = append(r.Missed, "some deletes or operations, because the check timed out")
	}
	if r.Outcome = Lawful; len(r.Missed) > 0 || r.Question != nil {
		r.Outcome = Inconclusive
	}
}

// Summary tells a person in a line how far the test went.
func (r Report) Summary() string {
	var b strings.Builder
	switch {
	case r.Outcome == Untested && r.Samples < 2:
		return "the check needs at least two different values"
	case r.Outcome == Untested && r.Failed == 0:
		fmt.Fprintf(&b, "nothing was tested on %d samples: the resolver returns deletes but does not accept them", r.Samples)
	case r.Outcome == Untested:
		fmt.Fprintf(&b, "nothing was tested: the resolver refused or failed all %d tests on %d samples", r.Failed, r.Samples)
	default:
		fmt.Fprintf(&b, "%d tests passed on %d samples", r.Tested, r.Samples)
		if r.Failed > 0 {
			fmt.Fprintf(&b, ", %d were skipped because the resolver refused the input or failed", r.Failed)
		}
		if r.Unasked > 0 {
			fmt.Fprintf(&b, ", %d were skipped because the resolver does not accept deletes", r.Unasked)
		}
		if len(r.Missed) > 0 {
			fmt.Fprintf(&b, "; never tested: %s", strings.Join(r.Missed, ", "))
		}
	}
	if r.Question != nil {
		fmt.Fprintf(&b, ". On invented siblings a law is broken: %s. %s", strings.TrimSuffix(r.Question.String(), "."), CanOccur)
		return b.String()
	}
	if failure := r.AlwaysFails(); failure != "" && r.Outcome == Inconclusive {
		fmt.Fprintf(&b, " (%s)", failure)
	} else if r.Refusal != "" && r.Outcome != Lawful {
		fmt.Fprintf(&b, " (first error: %s)", r.Refusal)
	}
	return b.String()
}

func (c *checker) progress(round int, shrinking bool) {
	if c.o.Progress != nil {
		c.o.Progress(Progress{round, c.o.Rounds, c.report.Tested, c.report.Failed, shrinking})
	}
}

func distinct(in [][]byte, types []string) []value {
	var out []value
	seen := make(map[string]bool)
	for i, b := range in {
		if !seen[string(b)] && len(out) < maxSamples {
			seen[string(b)] = true
			v := written(b)
			if i < len(types) && types[i] != "" {
				v.ctype = types[i]
			}
			out = append(out, v)
		}
	}
	return out
}

// written is a value as a client would have written it. Its time depends on its bytes alone, so that a
// resolver which goes by time is judged fairly.
func written(b []byte) value {
	h := fnv.New32a()
	_, _ = h.Write(b) // never fails
	ctype := "application/octet-stream"
	if json.Valid(b) {
		ctype = jsonType
	}
	return value{bytes: append([]byte{}, b...), ctype: ctype, timeMs: 1 + uint64(h.Sum32())}
}

// rewritten is written, under the content type of v.
func (v value) rewritten(b []byte) value {
	w := written(b)
	w.ctype = v.ctype
	return w
}
