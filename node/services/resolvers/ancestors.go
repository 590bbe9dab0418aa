package resolvers

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Unless the user has set the option ancestors, a keyspace gets it as soon as its resolver is known to need it.
// An upload decides that in bind, and a rollback or restore in enableAncestors. Retest covers the versions
// that still need a law check, and those that an earlier release has left without ancestors.
//
// An untested version may need them for its first conflict, and by then it is too late to record the ancestor. So
// the keyspace has them on trial until a law check has had values; see [cluster.Keyspace.TriesAncestors].

// bind activates a module, switches ancestors on if it needs them, and records the result in up.
func (r *Resolvers) bind(ctx context.Context, b cluster.Binding, m *resolver.Module, up *schema.ResolverUpload) error {
	b = r.withTraits(b, m)
	needed := r.needsAncestors(b, m, up.Check)
	var err error
	if !needed && r.needsTrial(b) {
		b, err = r.settings.Bindings.InstallOnTrial(ctx, b)
	} else {
		b, err = r.settings.Bindings.Install(ctx, b, needed)
	}
	if err != nil {
		return coordinator.MetadataError(err)
	}
	r.updateTrial(ctx, b.Keyspace)
	up.Version = b.Version
	ks, _ := r.settings.Catalog.View().Keyspace(b.Keyspace)
	command := fmt.Sprintf(`"dynamo keyspace update %s --ancestors"`, b.Keyspace)
	switch {
	case !needed && r.ignoresAncestor(b):
		up.AncestorsReason = "the resolver does not use ancestors"
	case ks.TriesAncestors():
		up.Ancestors = true
		up.AncestorsReason = "they stay on if the check of the first conflict shows that the resolver uses them"
	case ks.Remembers:
		up.Ancestors = true
		up.AncestorsReason = "the keyspace option ancestors is on"
	case ancestorsOff(ks):
		up.AncestorsReason = "the option was set to false, or the keyspace is from an older release; " + command + " switches them on"
	case ks.Ancestors || needed:
		up.AncestorsReason = "they take effect when all members support them"
	case b.Verdict() == schema.CheckOff:
		up.AncestorsReason = "they are switched on once the resolver passes the three-way laws, and concurrent changes can be lost " +
			"until then. Upload it with a check, or run " + command
	default:
		up.AncestorsReason = "the law check has not found that the resolver uses them; " + command + " switches them on"
	}
	return nil
}

// needsAncestors reports whether a version is known to merge three ways, or has operations that need
// ancestors. check is its latest law check, or zero. Rules, built-in resolvers and merge3 need none.
func (r *Resolvers) needsAncestors(b cluster.Binding, m *resolver.Module, check schema.ResolverCheck) bool {
	if r.ignoresAncestor(b) {
		return m.WantsOperations()
	}
	if kind := r.kind(b); kind == schema.KindRules || kind == schema.KindBuiltin || m.IsMerge3() {
		return true
	}
	if check.Outcome == schema.OutcomeUntested {
		return passedAsCandidate(r.settings.Catalog.View(), b.Keyspace, b.SHA256)
	}
	return check.ThreeWay || (check.UsesAncestor && check.Outcome != schema.OutcomeUnlawful)
}

// needsTrial reports whether no check has shown yet if a version uses ancestors.
func (r *Resolvers) needsTrial(b cluster.Binding) bool {
	return b.Outcome == schema.OutcomeUntested && !b.Lawful && !r.ignoresAncestor(b)
}

// updateTrial starts or ends the trial of ancestors, as the verdict on a keyspace's active version requires.
func (r *Resolvers) updateTrial(ctx context.Context, keyspace string) {
	v := r.settings.Catalog.View()
	ks, _ := v.Keyspace(keyspace)
	b, err := findVersion(v, ks, 0)
	if err != nil || !ks.AutoAncestors || !r.settings.Merger.Loaded(b.SHA256) {
		return
	}
	awaitsCheck := b.HasKeyViolation() && !b.Lawful // the violation has replaced the outcome "untested"
	on := r.needsTrial(b) || (ks.TriesAncestors() && awaitsCheck)
	if err := r.settings.Bindings.TryAncestors(ctx, b, on); err != nil {
		r.settings.Logger.Warn("failed to start or end the trial of ancestors", "keyspace", keyspace, "err", err)
	}
}

// ignoresAncestor reports whether a loaded version is declared to merge two ways. Unlike the module, the
// merger also knows that of the built-in resolvers of early releases.
func (r *Resolvers) ignoresAncestor(b cluster.Binding) bool {
	return !r.settings.Merger.Exact(conflict.Policy{Module: b.SHA256, Remembers: true})
}

// mayEnableAncestors reports whether the option is left to the resolver, and all members support it.
func (r *Resolvers) mayEnableAncestors(keyspace string) bool {
	ks, _ := r.settings.Catalog.View().Keyspace(keyspace)
	return ks.AutoAncestors
}

// enableAncestors switches ancestors on if the active version b needs them. check is as for needsAncestors.
func (r *Resolvers) enableAncestors(ctx context.Context, b cluster.Binding, check schema.ResolverCheck) {
	if !r.mayEnableAncestors(b.Keyspace) {
		return
	}
	m, err := r.settings.Merger.Load(ctx, b.SHA256)
	if err != nil {
		return // the next Retest tries again
	}
	if !r.needsAncestors(b, m, check) {
		if check.Sound() || check.Outcome == schema.OutcomeUnlawful || r.ignoresAncestor(b) {
			r.twoWay.Store(b.Keyspace, b.SHA256)
		}
		return
	}
	if err := r.settings.Bindings.CertifyWithAncestors(ctx, b); err != nil {
		r.settings.Logger.Warn("failed to switch ancestors on", "keyspace", b.Keyspace, "err", err)
		return
	}
	r.settings.Logger.Info("ancestors switched on", "keyspace", b.Keyspace, "version", b.Version)
}

// needsThreeWayCheck reports whether a law check of the active version b could still switch ancestors on.
func (r *Resolvers) needsThreeWayCheck(b cluster.Binding) bool {
	checked, _ := r.twoWay.Load(b.Keyspace)
	return checked != b.SHA256 && b.Outcome != schema.OutcomeUnlawful && r.mayEnableAncestors(b.Keyspace)
}

// passedAsCandidate reports whether a module passed the three-way laws when it was uploaded as a
// candidate. The samples of that upload are gone when it is promoted.
func passedAsCandidate(v *cluster.View, keyspace string, id [32]byte) bool {
	return slices.ContainsFunc(v.Candidates(keyspace), func(c cluster.Candidate) bool {
		var check schema.ResolverCheck
		return c.SHA256 == id && json.Unmarshal(c.Check, &check) == nil && check.ThreeWay
	})
}
