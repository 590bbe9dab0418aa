package resolvers

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// An old engine can lose changes, so it never merges for a client. Each node that finds one active renews it: it
// activates the same rules or script with its own engine. It does so before it becomes ready, so an upgrade fails
// no request. It waits for no member that is down, because a renewal cannot undo a user's change; see
// [cluster.State.Renew].
//
// A rollback or a restore can activate an old engine later. Conflicts are then pending until Watch has renewed it.
// If that fails, readers get the siblings.

// renewalPatience is how long conflicts stay pending while a renewal fails for a reason that may pass.
const renewalPatience = time.Minute

// errRenewalRefused marks the errors that say why a script must keep its engine. They name no values.
var errRenewalRefused = errors.New("with the new engine")

// renewals has the state of this node's renewals.
type renewals struct {
	// wanted wakes Watch.
	wanted concurrent.Signal
	// schedule delays the next attempt after a failure.
	schedule retestSchedule
	mu       struct {
		sync.Mutex
		byKeyspace map[string]failedRenewal
	}
}

// failedRenewal describes the failed attempts to renew the version of one epoch.
type failedRenewal struct {
	epoch uint64
	since time.Time
	// reason is empty while conflicts stay pending. It names no values.
	reason string
}

// failure returns the reason why the renewal of a version has failed, or "" if it may still succeed soon.
func (n *renewals) failure(keyspace string, epoch uint64) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if f := n.mu.byKeyspace[keyspace]; f.epoch == epoch {
		return f.reason
	}
	return ""
}

// recordFailure notes that an attempt to renew b has ended with err.
func (n *renewals) recordFailure(b cluster.Binding, err error, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.mu.byKeyspace[b.Keyspace]
	if f.epoch != b.Epoch {
		f = failedRenewal{epoch: b.Epoch, since: now}
	}
	e, isProblem := errors.AsType[*problem.Error](err)
	switch {
	case errors.Is(err, errRenewalRefused):
		f.reason = err.Error()
	case !isProblem || !e.Retryable || now.Sub(f.since) >= renewalPatience:
		f.reason = "the new engine could not be activated (the node's log has the error)"
	}
	if f.reason != "" {
		n.schedule.postpone(b, now)
	}
	if n.mu.byKeyspace == nil {
		n.mu.byKeyspace = make(map[string]failedRenewal)
	}
	n.mu.byKeyspace[b.Keyspace] = f
}

// CheckEngine implements conflict.Options.CheckEngine.
func (r *Resolvers) CheckEngine(p conflict.Policy) *conflict.Failure {
	if !r.hasOldEngine(p.Module) {
		return nil
	}
	if r.renewals.failure(p.Keyspace, p.Epoch) != "" {
		return &conflict.Failure{Code: conflict.CodeOldEngine, Detail: `the resolver has an old engine, which can lose changes, and its renewal has failed; see "dynamo cluster status"`}
	}
	r.renewals.wanted.Notify()
	return &conflict.Failure{Code: conflict.CodePending, Detail: "its old engine is being renewed"}
}

// renewEngines makes one attempt for each keyspace whose active resolver has an old engine.
func (r *Resolvers) renewEngines(ctx context.Context) {
	for _, ks := range r.settings.Catalog.View().Keyspaces() {
		b, err := findVersion(r.settings.Catalog.View(), ks, 0)
		if err != nil || !r.hasOldEngine(b.SHA256) || !r.renewals.schedule.due(b, r.settings.Now()) {
			continue
		}
		if ks.InRestore && r.kind(b) == schema.KindScript { // its check needs the values
			continue
		}
		err = r.renew(ctx, ks, b)
		if err != nil && ctx.Err() == nil && !errors.Is(err, cluster.ErrUnknown) { // unless another version is active by now
			r.renewals.recordFailure(b, err, r.settings.Now())
			r.settings.Logger.Warn("failed to renew the engine of a resolver", "keyspace", ks.Name, "version", b.Version, "err", err)
		}
	}
}

// renew replaces the active version b by one with the current engine. That keeps the verdict of b, because the
// samples of its upload are gone.
func (r *Resolvers) renew(ctx context.Context, ks cluster.Keyspace, b cluster.Binding) error {
	ctx, cancel := context.WithTimeout(ctx, r.settings.Limits.MaxTimeout)
	defer cancel()
	old, configuration, err := conflict.Parts(ctx, r.Fetch, b.SHA256)
	if err != nil {
		return fetchError(err)
	}
	module, err := r.currentEngine(old)
	if err != nil {
		return err
	}
	was, id := b.SHA256, resolver.Identity(module, configuration)
	m, err := r.storeAndCompile(ctx, id, module, configuration, false)
	if err != nil {
		return resolverError(err)
	}
	if _, err := r.distribute(ctx, &wire.ModulePut{Module: module, Config: configuration}); err != nil {
		return err
	}
	// Merge rules and built-in resolvers were tested with their release. A script may depend on its engine.
	if KindOf(old, configuration) == schema.KindScript {
		if b, err = r.checkRenewal(ctx, ks, b, m, module); err != nil {
			return err
		}
	}
	b.SHA256, b.Size, b.ABI = id, len(module), string(m.Info().ABI)
	if err := r.settings.Bindings.Renew(ctx, was, r.withTraits(b, m)); err != nil {
		return coordinator.MetadataError(err)
	}
	r.settings.Logger.Info("resolver engine renewed", "keyspace", ks.Name, "sha256", hex.EncodeToString(id[:]))
	return nil
}

// currentEngine returns the module that replaces an old one.
func (r *Resolvers) currentEngine(old []byte) ([]byte, error) {
	name := OldBuiltin(sha256.Sum256(old))
	if name == "" {
		return Engines{JavaScript: r.settings.JavaScript}.javascript()
	}
	u := schema.Upload{Builtin: name}
	err := r.builtin(&u)
	return u.Module, err
}

// checkRenewal tests the script of b with its new engine, m. It returns b with any key violation that it has found.
func (r *Resolvers) checkRenewal(ctx context.Context, ks cluster.Keyspace, b cluster.Binding, m *resolver.Module, module []byte) (cluster.Binding, error) {
	check, err := r.runLawCheck(ctx, ks, m, module, Samples{NeedsFullBudget: true})
	if err != nil {
		return b, err
	}
	if ctx.Err() != nil {
		return b, checksInterrupted(ctx)
	}
	// Another node may have had the values that show a finding.
	findings := slices.Concat(check.Findings, r.settings.Catalog.View().Findings(ks, m.SHA256()))
	if i := slices.IndexFunc(findings, laws.IsReplacedText); i >= 0 {
		r.publishFindings(ctx, ks, m.SHA256(), findings[i:i+1])
		headline, _ := laws.RedactFinding(findings[i])
		return b, fmt.Errorf("%w, %s", errRenewalRefused, headline)
	}
	r.publishFindings(ctx, ks, m.SHA256(), check.Findings)
	switch {
	case b.Waived || b.Verdict() == schema.CheckOff || b.Violation() != "": // it ignores the laws, or stays in quarantine
	case check.Outcome == schema.OutcomeUnlawful:
		return b, fmt.Errorf("%w, the script breaks the merge law %q", errRenewalRefused, check.Law)
	case scriptFailure(MediaJavaScript, check) != "":
		return b, fmt.Errorf("%w, the script fails on all values of its check", errRenewalRefused)
	case check.Warning != "":
		b = b.WithViolation(cluster.KeyViolation)
	}
	return b, nil
}
