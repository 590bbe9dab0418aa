package resolvers

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// RetestEvery is the interval at which a node looks for versions to retest. If a check had values
// to test and still did not pass, the delay doubles up to maxRetestDelay, because a check takes
// seconds of CPU time.
const (
	RetestEvery    = 10 * time.Second
	maxRetestDelay = time.Hour
)

// verdictInterval is how often a write that waits for a law check looks for its result.
const verdictInterval = 50 * time.Millisecond

// NoteConflict starts the retest of a keyspace's resolver, which now has values to be tested on. It does not block.
func (l *Laws) NoteConflict(keyspace string) {
	l.conflicted.Store(keyspace, true)
	l.hasConflict.Notify()
}

// AwaitVerdict waits for the retest of a keyspace's untested version, or returns an error when ctx ends. It does
// not wait if this node's last retest has failed to decide.
func (r *Resolvers) AwaitVerdict(ctx context.Context, keyspace string) error {
	for {
		b, _ := r.settings.Catalog.View().Active(keyspace)
		if !r.retestSchedule.due(b, r.settings.Now()) && b.Verdict() == schema.OutcomeUntested {
			return nil
		}
		// One more pause follows a verdict, because other nodes may get it a moment later.
		if !jobs.Pause(ctx, verdictInterval) {
			const detail = "the key has too many siblings until the resolver has passed its first law check; repeat the request"
			return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true}
		}
		if b.Verdict() != schema.OutcomeUntested {
			return nil
		}
	}
}

// retestSchedule tracks the retest backoff of each keyspace.
type retestSchedule struct {
	mu struct {
		sync.Mutex
		byKeyspace map[string]retest
	}
}

type retest struct {
	epoch uint64
	pause time.Duration
	next  time.Time
}

func (t *retestSchedule) due(b cluster.Binding, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.mu.byKeyspace[b.Keyspace]
	return !ok || r.epoch != b.Epoch || !now.Before(r.next)
}

func (t *retestSchedule) postpone(b cluster.Binding, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.byKeyspace == nil {
		t.mu.byKeyspace = make(map[string]retest)
	}
	r := t.mu.byKeyspace[b.Keyspace]
	if r.epoch != b.Epoch {
		r = retest{epoch: b.Epoch, pause: RetestEvery}
	}
	r.pause = jobs.Backoff{Min: RetestEvery, Max: maxRetestDelay}.Next(r.pause)
	r.next = now.Add(r.pause)
	t.mu.byKeyspace[b.Keyspace] = r
}

// Retest repeats the law check of a keyspace's active version if it has no verdict yet. A resolver
// is usually uploaded before there is data to test it on, and only a lawful one may collapse
// siblings. The outcome is recorded for the whole cluster. A version that breaks a law is not
// retested, and is quarantined unless its upload waived the check. With exact merges, nodes check each
// merge instead.
//
// It also switches ancestors on, and starts and ends their trial, under the same conditions as an upload. For that purpose alone, it may
// check a version that needs no verdict.
func (r *Resolvers) Retest(ctx context.Context, keyspace string) { r.retest(ctx, keyspace, false) }

// retest implements Retest. isEarly is for the check that a conflict has started. If that breaks a law, it decides
// nothing: the keyspace may have only that key yet, and the values of one key must not quarantine a version.
func (r *Resolvers) retest(ctx context.Context, keyspace string, isEarly bool) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	b, bound := v.Active(keyspace)
	defer r.updateTrial(ctx, keyspace)
	if !ok || !bound || b.Violation() != "" {
		return
	}
	inUse := replica.PolicyOf(v, ks).Module == b.SHA256 && r.settings.Merger.Loaded(b.SHA256)
	if !inUse {
		return
	}
	r.enableAncestors(ctx, b, schema.ResolverCheck{})
	needsCheck := needsVerdict(b) || r.needsThreeWayCheck(b)
	if !needsCheck || !r.retestSchedule.due(b, r.settings.Now()) {
		return
	}
	check, err := r.Check(ctx, keyspace, "", nil)
	if err != nil {
		r.settings.Logger.Debug("failed to retest the resolver", "keyspace", keyspace, "err", err)
		return
	}
	if isEarly && check.Outcome == schema.OutcomeUnlawful {
		return
	}
	if check.Tested+check.Failed > 0 {
		defer r.retestSchedule.postpone(b, r.settings.Now()) // after the verdict, for AwaitVerdict
	}
	for _, finding := range check.Findings {
		r.settings.Logger.Warn("law check found a likely bug in a resolver", "keyspace", keyspace, "version", b.Version, "finding", findingWithoutValues(finding))
	}
	r.enableAncestors(ctx, b, check)
	if !needsVerdict(b) {
		return
	}
	if check.Warning != "" && b.Waived {
		check = withOddKeys(check)
	}
	if check.Warning != "" {
		recordKeyViolation(r.settings.Merger, r.settings.Logger, replica.PolicyOf(v, ks))
		r.publishViolation(ctx, keyspace)
	}
	if check.Outcome == schema.OutcomeUnlawful && !b.Waived {
		r.handleFailedRetest(ctx, replica.PolicyOf(v, ks), check)
		return
	}
	nothingNew := check.Outcome == b.Verdict() || check.Outcome == schema.OutcomeUntested
	if !check.Sound() && nothingNew {
		return
	}
	staysLawful := b.Lawful && check.Outcome != schema.OutcomeUnlawful // see lawfulByConstruction
	b.Outcome, b.Lawful = check.Outcome, staysLawful || check.Sound()
	if err := r.settings.Bindings.Certify(ctx, b); err != nil {
		if !errors.Is(err, cluster.ErrUnknown) { // another version is active by now
			r.settings.Logger.Warn("failed to record the law check of a resolver", "keyspace", keyspace, "err", err)
		}
		return
	}
	ks, _ = r.settings.Catalog.View().Keyspace(keyspace)
	r.settings.Logger.Info("resolver tested again", "keyspace", keyspace, "version", b.Version, "sha256", hex.EncodeToString(b.SHA256[:]),
		"check", check.Outcome, "detail", check.Detail, "ancestors", ks.Remembers)
}

// handleFailedRetest stops the wrong merges of a version that has failed its retest, first on this node and then on all.
func (r *Resolvers) handleFailedRetest(ctx context.Context, p conflict.Policy, check schema.ResolverCheck) {
	r.settings.Logger.Error("a resolver breaks a law on values of the keyspace", "keyspace", p.Keyspace,
		"resolver", hex.EncodeToString(p.Module[:8]), "violation", check.Detail)
	if r.settings.Merger.StaysExact(p) {
		recordKeyViolation(r.settings.Merger, r.settings.Logger, p)
		r.publishViolation(ctx, p.Keyspace)
		return
	}
	m, err := r.settings.Merger.Load(ctx, p.Module)
	if err != nil {
		return // the node is stopping, and retests the version after its next start
	}
	reason := violationReason(check.Law, m)
	if err := r.settings.Merger.ForceQuarantine(p, conflict.CodeUnlawful, reason); err != nil {
		r.settings.Logger.Error("failed to persist resolver quarantine", "keyspace", p.Keyspace, "err", err)
	}
	r.publishViolation(ctx, p.Keyspace)
}

// needsVerdict reports whether a version is still untested or inconclusive.
func needsVerdict(b cluster.Binding) bool {
	verdict := b.Verdict()
	undecided := verdict == "" || verdict == schema.OutcomeUntested || verdict == schema.OutcomeInconclusive
	return !b.Certified() && undecided
}
