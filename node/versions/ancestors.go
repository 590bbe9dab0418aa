package versions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// bind activates a module and records the result in up. It also enables the keyspace's ancestors
// option if the module needs it and ancestorsObstacle finds no reason against it.
func (r *Resolvers) bind(ctx context.Context, b cluster.Binding, m *resolver.Module, up *schema.ResolverUpload) error {
	v := r.settings.Catalog.View()
	before, _ := v.Keyspace(b.Keyspace)
	// Operations need the option. A module that never gets an ancestor need not pass the three-way laws.
	check, forOperations := up.Check, m.IgnoresAncestor() && m.WantsOperations()
	check.ThreeWay = check.ThreeWay || forOperations
	obstacle := r.ancestorsObstacle(v, before, b.SHA256, check)
	b, err := r.settings.Bindings.Install(ctx, b, obstacle == "" && (!m.IgnoresAncestor() || forOperations))
	if err != nil {
		return coordinator.MetadataError(err)
	}
	up.Version = b.Version
	switch ks, _ := r.settings.Catalog.View().Keyspace(b.Keyspace); {
	case m.IgnoresAncestor() && !forOperations:
		up.AncestorsReason = "the resolver does not use ancestors"
	case ks.Remembers && !before.Ancestors && forOperations:
		up.Ancestors, up.AncestorsReason = true, "switched on, because the operations of the keyspace's first resolver need them"
	case ks.Remembers && !before.Ancestors:
		up.Ancestors, up.AncestorsReason = true, "switched on, because the keyspace's first resolver passes the three-way laws"
	case ks.Remembers:
		up.Ancestors, up.AncestorsReason = true, "the keyspace option ancestors is on"
	case ks.Ancestors:
		up.AncestorsReason = "the keyspace option ancestors is on, but it takes effect only when all members run release 0.2 or later"
	case obstacle == "":
		up.AncestorsReason = "the keyspace was changed during the upload"
	case obstacle == untestedThreeWay && needsVerdict(b):
		up.AncestorsReason = fmt.Sprintf(`%s; they are switched on once the resolver passes on stored values, and concurrent changes `+
			`can be lost until then. Upload it with samples, or run "dynamo keyspace update %s --ancestors"`, obstacle, b.Keyspace)
	default:
		up.AncestorsReason = fmt.Sprintf(`%s; "dynamo keyspace update %s --ancestors" switches them on`, obstacle, b.Keyspace)
	}
	return nil
}

// untestedThreeWay is the only result of ancestorsObstacle that a later Retest can change.
const untestedThreeWay = "the three-way laws were not tested"

// ancestorsObstacle returns the reason why module id does not switch ancestors on, or "" if it does.
func (r *Resolvers) ancestorsObstacle(v *cluster.View, ks cluster.Keyspace, id [32]byte, check schema.ResolverCheck) string {
	if !ks.AutoAncestors {
		return "the option was set to false, or the keyspace is from an older release"
	}
	// The same module may be bound already: every node binds the resolver of the cluster file.
	if slices.ContainsFunc(v.Bindings(ks.Name), func(b cluster.Binding) bool { return b.SHA256 != id }) {
		return "this is not the keyspace's first resolver"
	}
	if !check.ThreeWay && (check.Outcome != schema.OutcomeUntested || !passedAsCandidate(v, ks.Name, id)) {
		switch check.Outcome {
		case string(laws.Unlawful):
			return "the resolver breaks a merge law"
		case schema.OutcomeUntested:
			return untestedThreeWay
		}
		return "the law check did not show that the resolver uses the ancestor"
	}
	if e, ok := errors.AsType[*problem.Error](r.settings.CheckFormat()); ok {
		return e.Detail
	}
	return ""
}

// passedAsCandidate reports whether a module passed the three-way laws when it was uploaded as a
// candidate. The samples of that upload are gone when it is promoted.
func passedAsCandidate(v *cluster.View, keyspace string, id [32]byte) bool {
	return slices.ContainsFunc(v.Candidates(keyspace), func(c cluster.Candidate) bool {
		var check schema.ResolverCheck
		return c.SHA256 == id && json.Unmarshal(c.Check, &check) == nil && check.ThreeWay
	})
}
